// What distinguishes the program of the downloads in etcd's shape (docs/deploy/installers.md).
#include <stdlib.h>
#include <string.h>
#include <sys/auxv.h>
#include <unistd.h>

// glibc passes the arguments of main to constructors too.
__attribute__((constructor)) static void start_as_etcd(int argc, char **argv) {
  // Only a default, so a flag, ETCD_COMPATIBLE_WITH or a configuration file overrides it.
  setenv("APUS_COMPATIBLE_WITH_DEFAULT", "auto", 0);

  // Installers copy etcd and etcdctl out of the image, so those files are the whole program. Inside the image, they take a
  // detour through image/start.c for its access to root's volumes. That executes this file again under the name apus.
  const char *path = (const char *)getauxval(AT_EXECFN);
  const char *slash = strrchr(path, '/');
  if (strncmp(slash ? slash + 1 : path, "etcd", 4) == 0 && access("/usr/local/bin/apus-entrypoint", F_OK) == 0) {
    execv("/usr/local/bin/apus", argv);
  }
}
