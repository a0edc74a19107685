/* Preloaded into a member. While the symbolic link "$FAULT_RULES.reads" exists, every file whose path contains the
   link's text is unreadable, as if none of it were cached: read and pread fail with EIO, and its read-only memory maps
   raise SIGBUS. No byte changes, and writes succeed. */
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <unistd.h>

#define MAPS_MAX 256

static struct map { void *start; size_t size; int file, fails; char path[PATH_MAX]; } maps[MAPS_MAX];
static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static char switch_name[PATH_MAX];

static int read_link(const char *link, char *text) {
  int saved = errno;
  ssize_t length = readlink(link, text, PATH_MAX - 1);
  text[length > 0 ? length : 0] = 0;
  errno = saved;
  return length > 0;
}

static int path_of(int file, char *path) {
  char link[64];
  snprintf(link, sizeof link, "/proc/self/fd/%d", file);
  return read_link(link, path);
}

static int fails(int file) {
  char part[PATH_MAX], path[PATH_MAX];
  if (!read_link(switch_name, part) || !path_of(file, path) || !strstr(path, part)) return 0;
  errno = EIO;
  return 1;
}

ssize_t read(int file, void *bytes, size_t count) { return fails(file) ? -1 : syscall(SYS_read, file, bytes, count); }

ssize_t pread(int file, void *bytes, size_t count, off_t at) {
  return fails(file) ? -1 : syscall(SYS_pread64, file, bytes, count, at);
}
ssize_t pread64(int file, void *bytes, size_t count, off_t at) { return pread(file, bytes, count, at); }

/* A page beyond the end of its file raises the same signal as one that the disk fails to deliver (mmap(2)). */
static void update_maps(void) {
  char part[PATH_MAX];
  int is_on = read_link(switch_name, part);
  for (struct map *map = maps; map < maps + MAPS_MAX; map++) {
    if (!map->start || map->fails == (is_on && strstr(map->path, part))) continue;
    map->fails = !map->fails;
    off_t at = map->fails ? 1L << 36 : 0;
    if (syscall(SYS_mmap, map->start, map->size, PROT_READ, MAP_SHARED | MAP_FIXED, map->file, at) == -1) {
      perror("failing_reads");
      abort();
    }
  }
}

void *mmap(void *wanted, size_t size, int protection, int flags, int file, off_t at) {
  void *start = (void *)syscall(SYS_mmap, wanted, size, protection, flags, file, at);
  if (start == MAP_FAILED || protection != PROT_READ || !(flags & MAP_SHARED) || at != 0) return start;
  pthread_mutex_lock(&lock);
  struct map *map = maps;
  while (map->start)
    if (++map == maps + MAPS_MAX) abort();
  *map = (struct map){.start = start, .size = size, .file = fcntl(file, F_DUPFD_CLOEXEC, 0)};
  path_of(file, map->path);
  update_maps();
  pthread_mutex_unlock(&lock);
  return start;
}
void *mmap64(void *wanted, size_t size, int protection, int flags, int file, off_t at) {
  return mmap(wanted, size, protection, flags, file, at);
}

int munmap(void *start, size_t size) {
  pthread_mutex_lock(&lock);
  for (struct map *map = maps; map < maps + MAPS_MAX; map++)
    if (start && map->start == start) {
      map->start = NULL;
      close(map->file);
    }
  pthread_mutex_unlock(&lock);
  return (int)syscall(SYS_munmap, start, size);
}

static void *follow_switch(void *unused) {
  for (;; usleep(10000)) {
    pthread_mutex_lock(&lock);
    update_maps();
    pthread_mutex_unlock(&lock);
  }
  return unused;
}

__attribute__((constructor)) static void begin(void) {
  snprintf(switch_name, sizeof switch_name, "%s.reads", getenv("FAULT_RULES"));
  /* The program's signals must not go to this thread. */
  sigset_t all, before;
  sigfillset(&all);
  pthread_sigmask(SIG_SETMASK, &all, &before);
  pthread_t thread;
  if (pthread_create(&thread, NULL, follow_switch, NULL) != 0) abort();
  pthread_sigmask(SIG_SETMASK, &before, NULL);
}
