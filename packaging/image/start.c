// Starts the program that it is called like, with the one right of root that it may need.
//
// What kubeadm and Docker put into a container belongs to root: data directories of mode 0700, keys of mode 0600. The
// image's user is somebody else, so this file has CAP_DAC_OVERRIDE: permitted, not effective, so that it can be started
// where that right was taken away (capabilities(7)). A program with rights of its own would run in the C library's secure
// mode, without GLIBC_TUNABLES; hence the right is handed on as an ambient one, by this file.
#include <linux/capability.h>
#include <linux/securebits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <unistd.h>

static void hand_on_access(void) {
  struct __user_cap_header_struct header = {_LINUX_CAPABILITY_VERSION_3, 0};
  struct __user_cap_data_struct sets[_LINUX_CAPABILITY_U32S_3];
  const __u32 needed = CAP_TO_MASK(CAP_DAC_OVERRIDE) | CAP_TO_MASK(CAP_SETPCAP);
  if (syscall(SYS_capget, &header, sets) != 0 || (sets[0].permitted & needed) != needed) return;
  sets[0].effective |= needed;
  sets[0].inheritable |= CAP_TO_MASK(CAP_DAC_OVERRIDE);
  if (syscall(SYS_capset, &header, sets) != 0) return;
  // access(2) leaves out the rights of whoever is not root, unless this bit is set (access_override_creds in fs/open.c).
  prctl(PR_SET_SECUREBITS, SECBIT_NO_SETUID_FIXUP, 0, 0, 0);
  prctl(PR_CAP_AMBIENT, PR_CAP_AMBIENT_RAISE, CAP_DAC_OVERRIDE, 0, 0);
}

// A pod's `command` or a shell may start a member without the entry point. The settings of Bitnami's image must not be
// ignored then, because the member would be open or empty. BITNAMI_MOUNT is a folder that only a mount creates.
static int needs_entry_point(const char *path) {
  const char *slash = strrchr(path, '/');
  const char *name = slash ? slash + 1 : path;
  if ((strcmp(name, "apus") != 0 && strcmp(name, "etcd") != 0) || getenv("APUS_CONTAINER")) return 0;
  return getenv("ETCD_ROOT_PASSWORD") || getenv("ETCD_ROOT_PASSWORD_FILE") || getenv("ALLOW_NONE_AUTHENTICATION") ||
         getenv("ALLOW_NONE_AUTHENTICATION_FILE") || access("/bitnami", F_OK) == 0 || access(BITNAMI_MOUNT, F_OK) == 0;
}

int main(int argc, char **argv) {
  if (argc > 0 && needs_entry_point(argv[0])) {
    char *words[argc + 2];
    words[0] = "/usr/local/bin/apus-entrypoint";
    words[1] = "apus";
    memcpy(words + 2, argv + 1, argc * sizeof *argv);  // with the null pointer at the end
    execv(words[0], words);
    perror(words[0]);
    return 127;
  }
  if (geteuid() != 0) hand_on_access();
  // As apus.service sets it; the reason stands there.
  setenv("GLIBC_TUNABLES", "glibc.malloc.tcache_count=1000", 0);
  execv("/usr/lib/apus/apus", argv);
  perror("/usr/lib/apus/apus");
  return 127;
}
