// A library for LD_PRELOAD that counts a process's live heap blocks, and makes its clocks run fast.
// It shares both with instruments.py through files in $AGEING_FOLDER.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <link.h>
#include <malloc.h>
#include <semaphore.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/mman.h>
#include <time.h>
#include <unistd.h>

#define NEXT(name) ({ static typeof(name) *next; next ?: (next = dlsym(RTLD_NEXT, #name)); })

enum { second = 1000000000 };

static struct heap { _Atomic int64_t blocks, bytes; } early_heap, *heap = &early_heap;
// Since `origin` on the real monotonic clock, time runs `speed` times as fast, and it has leapt by `leaps`.
static struct pace { _Atomic int64_t origin, speed, leaps; } real_pace = {0, 1, 0}, *pace = &real_pace;

static void *share(const char *name) {
  char path[4096];
  snprintf(path, sizeof path, "%s/%s", getenv("AGEING_FOLDER"), name);
  int file = open(path, O_RDWR | O_CREAT, 0600);
  if (file < 0 || ftruncate(file, 4096)) abort();
  void *page = mmap(NULL, 4096, PROT_READ | PROT_WRITE, MAP_SHARED, file, 0);
  if (page == MAP_FAILED) abort();
  close(file);
  return page;
}

__attribute__((constructor)) static void begin(void) {
  char pid[16];
  snprintf(pid, sizeof pid, "%d", getpid());
  heap = memcpy(share(pid), &early_heap, sizeof early_heap);
  pace = share("pace");
}

// The heap. These are the functions of "Replacing malloc" in the glibc manual, without the obsolete ones.

void *__libc_malloc(size_t), *__libc_calloc(size_t, size_t), *__libc_realloc(void *, size_t);
void *__libc_memalign(size_t, size_t), __libc_free(void *);

static void *count(void *block, int sign) {
  if (block) {
    heap->blocks += sign;
    heap->bytes += sign * (int64_t)malloc_usable_size(block);
  }
  return block;
}

void *malloc(size_t size) { return count(__libc_malloc(size), 1); }
void *calloc(size_t number, size_t size) { return count(__libc_calloc(number, size), 1); }
void *realloc(void *block, size_t size) { return count(__libc_realloc(count(block, -1), size), 1); }
void *memalign(size_t alignment, size_t size) { return count(__libc_memalign(alignment, size), 1); }
void *aligned_alloc(size_t alignment, size_t size) { return memalign(alignment, size); }
int posix_memalign(void **block, size_t alignment, size_t size) { return (*block = memalign(alignment, size)) ? 0 : ENOMEM; }
void free(void *block) { __libc_free(count(block, -1)); }

// The clocks. time(2) stays real, and so do the times of files.

static int64_t nanoseconds(const struct timespec *time) { return time->tv_sec * second + time->tv_nsec; }
static struct timespec moment(int64_t time) { return (struct timespec){time / second, time % second}; }

static int64_t real(clockid_t clock) {
  struct timespec time;
  NEXT(clock_gettime)(clock, &time);
  return nanoseconds(&time);
}

static int64_t lead(void) { return (real(CLOCK_MONOTONIC) - pace->origin) * (pace->speed - 1) + pace->leaps; }

// libcurl times requests to a server that gets no faster.
static int is_in_curl(void *address) {
  struct dl_find_object found;
  return _dl_find_object(address, &found) == 0 && strstr(found.dlfo_link_map->l_name, "libcurl");
}

int clock_gettime(clockid_t clock, struct timespec *time) {
  int result = NEXT(clock_gettime)(clock, time);
  int is_cpu_time = clock < 0 || clock == CLOCK_PROCESS_CPUTIME_ID || clock == CLOCK_THREAD_CPUTIME_ID;
  if (result == 0 && !is_cpu_time && !is_in_curl(__builtin_return_address(0))) *time = moment(nanoseconds(time) + lead());
  return result;
}

int epoll_pwait(int poller, struct epoll_event *events, int most, int timeout, const sigset_t *mask) {
  return NEXT(epoll_pwait)(poller, events, most, timeout > 0 ? (timeout + pace->speed - 1) / pace->speed : timeout, mask);
}

int epoll_wait(int poller, struct epoll_event *events, int most, int timeout) {
  return epoll_pwait(poller, events, most, timeout, NULL);
}

int sem_timedwait(sem_t *semaphore, const struct timespec *deadline) {
  int64_t now = real(CLOCK_REALTIME);
  struct timespec real_deadline = moment(now + (nanoseconds(deadline) - now - lead()) / pace->speed);
  return NEXT(sem_timedwait)(semaphore, &real_deadline);
}
