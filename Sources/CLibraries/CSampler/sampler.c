// Samples stacks for CPU profiles. It is written in C because a signal handler must not allocate
// memory or take a lock.
//
// Each thread has a timer on its own CPU clock, so a waiting thread gets no signal. A kernel with
// CONFIG_POSIX_CPU_TIMERS_TASK_WORK sends it only on the return to user space, so that it interrupts
// no system call at all. Unlike the timer of setitimer(2), these do not outlive execve(2), after
// which their signal would end the member.
#define _GNU_SOURCE
#include "sampler.h"

#include <errno.h>
#include <signal.h>
#include <stdatomic.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

#include "../CCrash/stacks.h"

enum { slot_count = 512 };
enum { slot_free, slot_claimed, slot_filled };

// The buffer is static, because a signal may still arrive after its timer was deleted.
static atomic_int states[slot_count];
static apus_sample samples[slot_count];
static atomic_long lost_periods;

// Swift marks an async frame in the high bits of a frame pointer, and arm64 signs return addresses
// there.
static uintptr_t without_tags(uintptr_t pointer) { return pointer & 0xffffffffffff; }

// Follows frame pointers, because the unwinder takes locks. A C library may keep anything in that
// register, so only the used part of the thread's stack is read, which cannot fault.
__attribute__((no_sanitize("address", "thread"))) static void walk(const ucontext_t *context,
                                                                   apus_sample *sample) {
  const mcontext_t *machine = &context->uc_mcontext;
#if defined(__x86_64__)
  uintptr_t instruction = machine->gregs[REG_RIP], lowest = machine->gregs[REG_RSP],
            frame = machine->gregs[REG_RBP];
#elif defined(__aarch64__)
  uintptr_t instruction = machine->pc, lowest = machine->sp, frame = machine->regs[29];
#else
  uintptr_t instruction = 0, lowest = UINTPTR_MAX, frame = 0;
#endif
  sample->frames[0] = instruction;
  sample->frame_count = 1;
  // If another handler was interrupted, unmapped memory may lie between its stack and the thread's.
  if (lowest - (uintptr_t)context->uc_stack.ss_sp <= context->uc_stack.ss_size) return;
  while (sample->frame_count < (int)(sizeof sample->frames / sizeof *sample->frames)) {
    frame = without_tags(frame);
    if (frame < lowest || frame + 2 * sizeof frame > apus_stack_top() || frame % sizeof frame) return;
    const uintptr_t *record = (const uintptr_t *)frame;
    // A return address follows the call, and so may already belong to the next function.
    sample->frames[sample->frame_count++] = without_tags(record[1]) - 1;
    lowest = frame + 1;
    frame = record[0];
  }
}

static void record_sample(int number, siginfo_t *cause, void *context) {
  if (cause->si_code != SI_TIMER) return;
  int periods = 1 + cause->si_overrun;
  for (int slot = 0; slot < slot_count; slot++) {
    if (!atomic_compare_exchange_strong(&states[slot], &(int){slot_free}, slot_claimed)) continue;
    samples[slot].thread = cause->si_value.sival_int;
    samples[slot].periods = periods;
    walk(context, &samples[slot]);
    states[slot] = slot_filled;
    return;
  }
  lost_periods += periods;
}

int apus_start_sampling(int thread, long first, long period) {
  // The handler is never removed, because a late signal would then end the process.
  struct sigaction action = {.sa_sigaction = record_sample,
                             .sa_flags = SA_SIGINFO | SA_ONSTACK | SA_RESTART};
  if (sigaction(SIGPROF, &action, NULL)) return -errno;
  // pthread_getcpuclockid(3) computes the same, but needs the handle of a thread that cannot end.
  clockid_t clock = ~(unsigned)thread << 3 | 6;
  struct sigevent event = {.sigev_notify = SIGEV_THREAD_ID,
                           .sigev_signo = SIGPROF,
                           .sigev_value.sival_int = thread,
                           ._sigev_un._tid = thread};
  struct itimerspec times = {.it_value.tv_nsec = first, .it_interval.tv_nsec = period};
  int timer;
  if (syscall(SYS_timer_create, clock, &event, &timer)) return -errno;
  if (syscall(SYS_timer_settime, timer, 0, &times, NULL) == 0) return timer;
  int error = errno;
  apus_stop_sampling(timer);
  return -error;
}

void apus_stop_sampling(int timer) { syscall(SYS_timer_delete, timer); }

bool apus_take_sample(apus_sample *sample) {
  for (int slot = 0; slot < slot_count; slot++) {
    if (states[slot] != slot_filled) continue;
    *sample = samples[slot];
    states[slot] = slot_free;
    return true;
  }
  return false;
}

long apus_take_lost_periods(void) { return atomic_exchange(&lost_periods, 0); }
