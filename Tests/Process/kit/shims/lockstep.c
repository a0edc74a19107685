// Preloaded into a member under callgrind, so that it does the same work however busy the machine is.
//
// The member's clock moves only on command, its event loop runs only on command, and its other threads run one at a
// time while the loop is idle. lockstep.py sends the commands, and gets a reply whenever the member has no work left.

#define _GNU_SOURCE
#include <dlfcn.h>
#include <netinet/in.h>
#include <pthread.h>
#include <semaphore.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <sys/un.h>
#include <time.h>
#include <unistd.h>
#include <valgrind/callgrind.h>

// lockstep.py ignores the instructions of the functions named "uncounted_*", and system calls made through syscall().
#define NOT_INLINED __attribute__((noinline))

enum { RUN, ADVANCE, SERIALIZE, INSTRUMENT, ZERO, DUMP };
enum { WAKES_MAX = 256 };

static int (*real_sem_post)(sem_t *);
static int (*real_sem_wait)(sem_t *);

static int driver = -1;
static _Atomic int64_t milliseconds = 1000000;
static _Atomic int is_serial;
static char has_worked;

// The semaphores of the threads that have been woken and have not had their turn yet.
static sem_t *wakes[WAKES_MAX];
static unsigned first_wake, end_of_wakes;
static pthread_mutex_t wakes_lock = PTHREAD_MUTEX_INITIALIZER;
static sem_t *_Atomic turn;
static sem_t turn_ended;
static __thread int has_turn;

__attribute__((constructor)) static void find_functions(void) {
  real_sem_post = dlsym(RTLD_NEXT, "sem_post");
  real_sem_wait = dlsym(RTLD_NEXT, "sem_wait");
  sem_init(&turn_ended, 0, 0);
}

int clock_gettime(clockid_t clock, struct timespec *time) {
  if (clock == CLOCK_REALTIME) return syscall(SYS_clock_gettime, clock, time);
  int64_t now = clock == CLOCK_THREAD_CPUTIME_ID ? 0 : milliseconds;
  *time = (struct timespec){now / 1000, now % 1000 * 1000000};
  return 0;
}

// Stands for the one system call that a wrapped function would have made.
static void count_system_call(void) { getppid(); }

int sem_post(sem_t *semaphore) {
  if (!is_serial) return real_sem_post(semaphore);
  count_system_call();
  pthread_mutex_lock(&wakes_lock);
  wakes[end_of_wakes++ % WAKES_MAX] = semaphore;
  pthread_mutex_unlock(&wakes_lock);
  return 0;
}

NOT_INLINED void uncounted_sleep(sem_t *semaphore) {
  if (has_turn) real_sem_post(&turn_ended);
  while (real_sem_wait(semaphore) != 0) {}
  has_turn = turn == semaphore;
}

int sem_wait(sem_t *semaphore) {
  count_system_call();
  uncounted_sleep(semaphore);
  return 0;
}

// Runs the thread that was woken first until it sleeps again. Returns 0 if there is none.
static int run_next_thread(void) {
  pthread_mutex_lock(&wakes_lock);
  turn = first_wake == end_of_wakes ? NULL : wakes[first_wake++ % WAKES_MAX];
  pthread_mutex_unlock(&wakes_lock);
  if (!turn) return 0;
  real_sem_post(turn);
  while (real_sem_wait(&turn_ended) != 0) {}
  return 1;
}

// Reports that the member is idle, and carries out the next command. Returns whether the clock has moved.
static int obey_driver(void) {
  if (driver < 0) {
    struct sockaddr_un address = {AF_UNIX};
    strncpy(address.sun_path, getenv("LOCKSTEP_SOCKET"), sizeof address.sun_path - 1);
    driver = socket(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0);
    if (connect(driver, (struct sockaddr *)&address, sizeof address) != 0) _exit(1);
  }
  unsigned char command[2];
  if (syscall(SYS_write, driver, &has_worked, 1) != 1 || syscall(SYS_read, driver, command, 2) != 2) _exit(1);
  has_worked = 0;
  switch (command[0]) {
    case ADVANCE: milliseconds += command[1]; return 1;
    case SERIALIZE: is_serial = 1; break;
    case INSTRUMENT: CALLGRIND_START_INSTRUMENTATION; break;
    case ZERO: CALLGRIND_ZERO_STATS; break;
    case DUMP: CALLGRIND_DUMP_STATS; break;
  }
  return 0;
}

static int poll_now(int set, struct epoll_event *events, int capacity) {
  return syscall(SYS_epoll_pwait, set, events, capacity, 0, NULL, 0);
}

NOT_INLINED int uncounted_poll(int set, struct epoll_event *events, int capacity, int timeout) {
  int ready;
  while ((ready = poll_now(set, events, capacity)) == 0) {
    if (!run_next_thread() && obey_driver() && timeout > 0) break;
  }
  has_worked = 1;
  return ready;
}

int epoll_wait(int set, struct epoll_event *events, int capacity, int timeout) {
  count_system_call();
  return timeout == 0 ? poll_now(set, events, capacity) : uncounted_poll(set, events, capacity, timeout);
}

// Newer versions of libuv call this one.
int epoll_pwait(int set, struct epoll_event *events, int capacity, int timeout, const sigset_t *signals) {
  return epoll_wait(set, events, capacity, timeout);
}

NOT_INLINED void count_peer_message(void) { __asm__ volatile(""); }

// Raft's streams are responses on the peer port. Messages that share one write count as one.
NOT_INLINED void uncounted_classify(int file) {
  struct sockaddr_in address;
  socklen_t length = sizeof address;
  if (syscall(SYS_getsockname, file, &address, &length) != 0) return;
  if (ntohs(address.sin_port) == atoi(getenv("LOCKSTEP_PEER_PORT"))) count_peer_message();
}

ssize_t write(int file, const void *bytes, size_t count) {
  count_system_call();
  uncounted_classify(file);
  return syscall(SYS_write, file, bytes, count);
}
