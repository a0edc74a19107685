// After a stack overflow, a signal handler can run only on an alternate stack, and each thread must
// install its own (sigaltstack(2)). Libraries start threads too, among them those of Swift's task
// pool, so this file replaces pthread_create for the whole program.
#define _GNU_SOURCE
#include "stacks.h"

#include <dlfcn.h>
#include <errno.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdint.h>
#include <stdlib.h>
#include <threads.h>

// A call or a stack probe touches memory below the stack pointer before it moves the pointer.
enum { signal_stack_bytes = 128 << 10, probe_bytes_max = 64 << 10 };

struct thread {
  void *(*body)(void *);
  void *argument;
  char signal_stack[signal_stack_bytes];
};

static pthread_key_t thread_key;
static atomic_bool provides_stacks;
static _Thread_local uintptr_t stack_top;

static void begin_thread(struct thread *thread, void *top) {
  stack_top = (uintptr_t)top;
  sigaltstack(&(stack_t){.ss_sp = thread->signal_stack, .ss_size = signal_stack_bytes}, NULL);
  // Most threads start with all signals blocked, which would hide them from CPU profiles.
  sigset_t profiling;
  sigemptyset(&profiling);
  sigaddset(&profiling, SIGPROF);
  pthread_sigmask(SIG_UNBLOCK, &profiling, NULL);
}

// As the destructor of a key, it also runs after pthread_exit and after a cancellation.
static void end_thread(void *thread) {
  sigaltstack(&(stack_t){.ss_flags = SS_DISABLE}, NULL);
  free(thread);
}

void apus_provide_signal_stacks(void) {
  static struct thread main_thread;
  extern void *__libc_stack_end;
  begin_thread(&main_thread, __libc_stack_end);
  if (!provides_stacks) provides_stacks = pthread_key_create(&thread_key, end_thread) == 0;
}

uintptr_t apus_stack_top(void) { return stack_top; }

size_t apus_overflowed_stack_bytes(const siginfo_t *signal, const ucontext_t *context) {
  // The code is positive for a fault, and not for a signal that a process has sent (sigaction(2)).
  if (signal->si_signo != SIGSEGV || signal->si_code <= 0) return 0;
#if defined(__x86_64__)
  uintptr_t pointer = context->uc_mcontext.gregs[REG_RSP];
#elif defined(__aarch64__)
  uintptr_t pointer = context->uc_mcontext.sp;
#else
  uintptr_t pointer = UINTPTR_MAX;
#endif
  // All memory from the stack pointer to the top is accessible, unless the stack has overflowed.
  uintptr_t address = (uintptr_t)signal->si_addr;
  return address >= pointer - probe_bytes_max && address < stack_top ? stack_top - address : 0;
}

// The sanitizers need their own replacement of pthread_create, which provides signal stacks too.
#if !__has_feature(address_sanitizer) && !__has_feature(thread_sanitizer)

// A static program cannot look up the C library's function, but libc.a has an alias for it
// (glibc, nptl/pthread_create.c). The reference to thrd_create makes the linker include that file.
extern __typeof__(pthread_create) __pthread_create_2_1 __attribute__((weak));
__attribute__((used)) static __typeof__(thrd_create) *const links_pthread_create = thrd_create;

static void *run_thread(void *argument) {
  struct thread *thread = argument;
  pthread_setspecific(thread_key, thread);
  begin_thread(thread, __builtin_frame_address(0));
  return thread->body(thread->argument);
}

int pthread_create(pthread_t *id, const pthread_attr_t *attributes, void *(*body)(void *),
                   void *argument) {
  __typeof__(pthread_create) *create = __pthread_create_2_1;
  if (!create) create = dlsym(RTLD_NEXT, "pthread_create");
  if (!provides_stacks) return create(id, attributes, body, argument);
  struct thread *thread = malloc(sizeof *thread);
  if (!thread) return EAGAIN;
  thread->body = body;
  thread->argument = argument;
  int error = create(id, attributes, run_thread, thread);
  if (error) free(thread);
  return error;
}

#endif
