/* Preloaded by Tests/Process/Sweep. It sees the file calls below SWEEP_ROOT, and the creation of threads.
   A place is a line with a call, the kind of its path and the addresses of its callers, separated by tabs.

   SWEEP_MODE     "list" writes the place of every call to the file SWEEP_LOG. The other modes fail the first call at
                  SWEEP_PLACE, and write only that place. After it, "once" fails nothing, "same" fails that call on
                  that kind of path, and "lasting" fails all file calls, or else all new threads.
   SWEEP_DEPTH    How many callers within the program belong to a place.
   SWEEP_TRACE    This file gets a line for each change and each sync, which Sweep/durability.py reads.
   SWEEP_LIMITED  If set, the file system has no hard links and no flags for renameat2.

   No power is cut and no disk fills up, so syncs do nothing and long runs of zeros become holes. A WAL segment is not
   extended to its full size in advance, because scanning that would take most of the time of a start. */
#define _GNU_SOURCE
#include <ctype.h>
#include <dirent.h>
#include <dlfcn.h>
#include <errno.h>
#include <execinfo.h>
#include <fcntl.h>
#include <limits.h>
#include <link.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/random.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

enum { FRAMES_MAX = 40, PLACE_SIZE = 3 * PATH_MAX };

static const char *root, *mode, *wanted;
static int log_file, trace_file, depth, is_limited;
static atomic_bool has_failed;

static int begins(const char *text, const char *start) { return !strncmp(text, start, strlen(start)); }

__attribute__((constructor)) static void begin(void) {
  is_limited = getenv("SWEEP_LIMITED") != NULL;
  if (!(mode = getenv("SWEEP_MODE"))) return;
  void *frame;
  backtrace(&frame, 1); /* The first call loads a library. */
  wanted = getenv("SWEEP_PLACE");
  depth = atoi(getenv("SWEEP_DEPTH"));
  log_file = open(getenv("SWEEP_LOG"), O_WRONLY | O_APPEND | O_CLOEXEC);
  trace_file = open(getenv("SWEEP_TRACE"), O_WRONLY | O_APPEND | O_CLOEXEC);
  /* A member that replaces its own process continues with the same fault. */
  has_failed = wanted && lseek(log_file, 0, SEEK_END) > 0;
  root = getenv("SWEEP_ROOT");
}

/* Each hexadecimal number and each word with a digit becomes "#", because IDs, indexes and times differ between runs. */
static char *append_kind(char *end, const char *path) {
  while (*path) {
    size_t length = 0;
    while (isalnum(path[length])) length++;
    if (!length) length = 1;
    int is_number = strspn(path, "abcdef") == length && !(length == 2 && begins(path, "db"));
    end = is_number || strcspn(path, "0123456789") < length ? stpcpy(end, "#") : mempcpy(end, path, length);
    path += length;
  }
  return stpcpy(end, "\t");
}

/* Callers within LMDB tell its writes apart, and do not count towards the depth. */
static char *append_callers(char *end) {
  void *frames[FRAMES_MAX];
  for (int count = backtrace(frames, FRAMES_MAX), index = 0, left = depth; index < count && left; index++) {
    Dl_info unused;
    struct link_map *object;
    if (!dladdr1(frames[index], &unused, (void **)&object, RTLD_DL_LINKMAP)) continue;
    unsigned long offset = (unsigned long)frames[index] - object->l_addr;
    if (strstr(object->l_name, "liblmdb")) end += sprintf(end, "lmdb+%lx ", offset);
    if (*object->l_name) continue;
    end += sprintf(end, "%lx ", offset);
    left--;
  }
  return end;
}

static int place_fails(const char *call, const char *path) {
  if (!root) return 0;
  if (has_failed && begins(mode, "lasting")) return begins(call, "pthread") == begins(wanted, "pthread");
  char place[PLACE_SIZE], *end = append_kind(place + sprintf(place, "%s\t.", call), path);
  if (wanted && !begins(wanted, place)) return 0;
  if (has_failed) return begins(mode, "same");
  end = append_callers(end);
  if (wanted && (strcmp(wanted, place) || atomic_exchange(&has_failed, 1))) return 0;
  *end++ = '\n';
  syscall(SYS_write, log_file, place, end - place);
  return wanted != NULL;
}

/* The file is named as for openat, or by its descriptor and an empty name. Returns its path below the root, or NULL.
   Standard output and error are never below it, so they always work. */
static const char *below_root(char path[2 * PATH_MAX], int file, const char *name) {
  if (!root) return NULL;
  char link[32];
  long length = 0;
  if (*name != '/' && file > STDERR_FILENO) {
    sprintf(link, "/proc/self/fd/%d", file);
    if ((length = syscall(SYS_readlinkat, AT_FDCWD, link, path, PATH_MAX)) < 0) length = 0;
  }
  snprintf(path + length, PATH_MAX, "%s%s", length && *name ? "/" : "", name);
  return begins(path, root) ? path + strlen(root) : NULL;
}

static int fails(const char *call, int error, int file, const char *name) {
  int saved = errno;
  char buffer[2 * PATH_MAX];
  const char *path = below_root(buffer, file, name);
  int result = path && place_fails(call, path);
  errno = result ? error : saved;
  return result;
}

/* Records an event unless the result is negative, and returns that result. */
static long traced(long result, const char *event, int file, long name, const char *detail) {
  int saved = errno;
  char buffer[2 * PATH_MAX], line[PLACE_SIZE];
  const char *path = (int)result < 0 ? NULL : below_root(buffer, file, (const char *)name);
  if (path) syscall(SYS_write, trace_file, line, sprintf(line, "%d\t%s\t/%s\t%s\n", gettid(), event, path, detail));
  errno = saved;
  return result;
}

static long wrote(long result, int file, long offset) {
  char text[24];
  sprintf(text, "%ld", offset);
  return traced(result, "write", file, (long)"", text);
}

static long named(long result, const char *event, int from_folder, long from, int folder, long name) {
  int saved = errno;
  char buffer[2 * PATH_MAX];
  const char *source = below_root(buffer, from_folder, (const char *)from);
  errno = saved;
  return traced(result, event, folder, name, source ?: "outside");
}

static long synced(int has_failed, int file) {
  traced(0, has_failed ? "failed-sync" : "sync", file, (long)"", "");
  return -has_failed;
}

static int creates(int folder, long name, int flags) {
  return root && flags & O_CREAT && syscall(SYS_faccessat, folder, name, F_OK) < 0;
}

static int is_unsupported(int error) {
  if (is_limited) errno = error;
  return is_limited;
}

/* On x86-64 and arm64, each of these functions takes at most six arguments in integer registers, and returns its
   result in one. So one signature serves all, under a name that does not clash with the headers. */
typedef long function(long, long, long, long, long, long);
#define REAL(name) ({ static function *_Atomic real; (real ?: (real = dlsym(RTLD_NEXT, name)))(a, b, c, d, e, f); })
#define DEFINE(name, result) \
  function wrapped_##name __asm__(#name); \
  long wrapped_##name(long a, long b, long c, long d, long e, long f) { const char *call = #name; return result; }
#define WRAP(name, condition) DEFINE(name, (condition) ? -1 : REAL(call))
#define WRAP_POINTER(name, condition) DEFINE(name, (condition) ? 0 : REAL(call))
#define WRAP_64(name, condition) WRAP(name, condition) WRAP(name##64, condition)
#define AT(folder, name, error) fails(call, error, folder, (const char *)(name))
#define NAMED(name, error) AT(AT_FDCWD, name, error)
#define OPENED(file, error) AT(file, "", error)
#define OPENS(name, folder, path, flags) \
  DEFINE(name, AT(folder, path, EIO) ? -1 : creates(folder, path, flags) ? traced(REAL(call), "create", folder, path, "") : REAL(call))
#define CHANGES(name, event, folder, path) DEFINE(name, AT(folder, path, EIO) ? -1 : traced(REAL(call), event, folder, path, ""))
#define NAMES(name, event, from_folder, from, folder, path, unsupported) \
  DEFINE(name, AT(folder, path, EIO) || (unsupported) ? -1 : named(REAL(call), event, from_folder, from, folder, path))
#define WRITES(name, offset) DEFINE(name, OPENED(a, EIO) ? -1 : wrote(REAL(call), a, offset))

WRAP(access, NAMED(a, EIO))
WRAP(faccessat, AT(a, b, EIO))
WRAP_64(stat, NAMED(a, EIO))
WRAP_64(lstat, NAMED(a, EIO))
WRAP_64(fstat, OPENED(a, EIO))
WRAP_64(fstatat, AT(a, b, EIO))
WRAP(statx, AT(a, b, EIO))
DEFINE(__fxstat, OPENED(b, EIO) ? -1 : syscall(SYS_fstat, b, c)) /* LMDB's fstat, if built before glibc 2.33 */
WRAP_64(statfs, NAMED(a, EIO))
WRAP_64(fstatfs, OPENED(a, EIO))
WRAP_64(statvfs, NAMED(a, EIO))
WRAP_64(fstatvfs, OPENED(a, EIO))
WRAP(readlink, NAMED(a, EIO))
WRAP_POINTER(realpath, NAMED(a, EIO))

OPENS(open, AT_FDCWD, a, b)
OPENS(open64, AT_FDCWD, a, b)
OPENS(openat, a, b, c)
OPENS(openat64, a, b, c)
WRAP_POINTER(fopen, NAMED(a, EIO))
WRAP_POINTER(opendir, NAMED(a, EMFILE))
WRAP_POINTER(fdopendir, OPENED(a, ENOMEM))
WRAP_POINTER(readdir, OPENED(dirfd((DIR *)a), EIO))
WRAP(dup, OPENED(a, EMFILE))
WRAP(flock, OPENED(a, ENOLCK))
WRAP_64(fcntl, OPENED(a, ENOLCK))

CHANGES(mkdir, "create", AT_FDCWD, a)
NAMES(link, "link", AT_FDCWD, a, AT_FDCWD, b, is_unsupported(EPERM))
NAMES(linkat, "link", a, b, c, d, is_unsupported(EPERM))
CHANGES(symlink, "create", AT_FDCWD, b)
NAMES(rename, "rename", AT_FDCWD, a, AT_FDCWD, b, 0)
NAMES(renameat, "rename", a, b, c, d, 0)
NAMES(renameat2, "rename", a, b, c, d, (int)e && is_unsupported(EINVAL))
CHANGES(unlink, "delete", AT_FDCWD, a)
CHANGES(unlinkat, "delete", a, b)
CHANGES(remove, "delete", AT_FDCWD, a)
CHANGES(rmdir, "delete", AT_FDCWD, a)
WRAP(chmod, NAMED(a, EIO))
WRAP(fchmod, OPENED(a, EIO))
WRAP(chown, NAMED(a, EIO))
WRAP(lchown, NAMED(a, EIO))
WRAP(fchown, OPENED(a, EIO))

WRAP_64(lseek, OPENED(a, EIO))
WRAP(read, OPENED(a, EIO))
WRAP_64(pread, OPENED(a, EIO))
WRITES(write, -1)
WRITES(writev, -1)
WRITES(pwrite64, d)
WRITES(pwritev, d)
WRITES(pwritev64, d)
WRITES(ftruncate, -1)
WRITES(ftruncate64, -1)
WRAP_64(mmap, OPENED(e, ENOMEM))

DEFINE(fsync, synced(OPENED(a, EIO), a))
DEFINE(fdatasync, synced(OPENED(a, EIO), a))
DEFINE(sync_file_range, -OPENED(a, EIO))
DEFINE(pthread_create, place_fails(call, "") ? EAGAIN : REAL(call))

static long punch(int file, off_t start, off_t count) {
  return syscall(SYS_fallocate, file, FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE, start, count);
}

/* The last byte is really written, which extends the file. */
static int writes_hole(int file, const char *bytes, size_t count, off_t start) {
  return count >= 1 << 16 && !*bytes && !memcmp(bytes, bytes + 1, count - 1) &&
         syscall(SYS_pwrite64, file, bytes, 1, start + count - 1) == 1 && !punch(file, start, count);
}

DEFINE(pwrite, OPENED(a, EIO) ? -1 : wrote(writes_hole(a, (char *)b, c, d) ? c : REAL(call), a, d))
DEFINE(fallocate, OPENED(a, EIO) ? -1 : (int)b == FALLOC_FL_ZERO_RANGE ? punch(a, c, d) : REAL(call))
DEFINE(posix_fallocate, OPENED(a, EIO) ? EIO : REAL(call))

/* A temporary name always gets a digit, so that its kind is the same in every run. */
static char *fill_in(char *pattern) {
  unsigned number = 0;
  if (getrandom(&number, sizeof number, 0) < 0) abort();
  sprintf(pattern + strlen(pattern) - 6, "%06x", number % 0xa00000);
  return pattern;
}
int mkostemp(char *pattern, int flags) { return open(fill_in(pattern), O_RDWR | O_CREAT | O_EXCL | flags, 0600); }
int mkstemp(char *pattern) { return mkostemp(pattern, 0); }
char *mkdtemp(char *pattern) { return mkdir(fill_in(pattern), 0700) ? NULL : pattern; }
