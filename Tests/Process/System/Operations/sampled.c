// Puts the sampler into situations that a member meets too rarely for a test. The argument names one.
#define _GNU_SOURCE
#include <assert.h>
#include <pthread.h>
#include <string.h>
#include <unistd.h>

#include "sampler.h"
#include "stacks.h"

static void start(void) { assert(apus_start_sampling(gettid(), 1, 1000000) >= 0); }

// Keeps any value in the frame pointer, as optimised C does, until there are some samples.
static void spin(uintptr_t frame) {
  apus_sample sample;
  for (int samples = 0; samples < 5; samples += apus_take_sample(&sample)) {
    long count = 100000;
#if defined(__x86_64__)
    __asm__ volatile("xchg %0, %%rbp; 1: dec %1; jnz 1b; xchg %0, %%rbp" : "+r"(frame), "+r"(count)::"cc");
#else
    __asm__ volatile("mov x9, x29; mov x29, %0; 1: subs %1, %1, 1; b.ne 1b; mov x29, x9" : "+r"(frame), "+r"(count)::"x9", "cc");
#endif
  }
}

static void *wild_frames(void *unused) {
  start();
  uintptr_t cycle[2] = {(uintptr_t)cycle, 1}, top = apus_stack_top();
  uintptr_t frames[] = {0, 8, -8, cycle[0], cycle[0] + 1, top - 8, top + (1L << 32), top - (1L << 32)};
  for (size_t index = 0; index < sizeof frames / sizeof *frames; index++) spin(frames[index]);
  return NULL;
}

static void in_handler(int number) { spin(apus_stack_top() - (64 << 20)); }

int main(int count, char **arguments) {
  apus_provide_signal_stacks();
  sigset_t signals;
  sigfillset(&signals);
  if (!strcmp(arguments[1], "wild-frames")) {
    pthread_sigmask(SIG_SETMASK, &signals, NULL);
    pthread_t thread;
    assert(pthread_create(&thread, NULL, wild_frames, NULL) == 0);
    pthread_join(thread, NULL);
  } else if (!strcmp(arguments[1], "other-handler")) {
    start();
    sigaction(SIGUSR1, &(struct sigaction){.sa_handler = in_handler, .sa_flags = SA_ONSTACK}, NULL);
    raise(SIGUSR1);
  } else if (!strcmp(arguments[1], "restart")) {
    pthread_sigmask(SIG_SETMASK, &signals, NULL);
    start();
    do sigpending(&signals);
    while (!sigismember(&signals, SIGPROF));
    return execl(arguments[0], arguments[0], "restarted", NULL);
  } else {
    assert(!strcmp(arguments[1], "restarted"));
    for (clock_t end = clock() + CLOCKS_PER_SEC / 20; clock() < end;) continue;
  }
}
