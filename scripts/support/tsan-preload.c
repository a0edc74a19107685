// scripts/sanitize preloads this into programs that were built with ThreadSanitizer.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <signal.h>
#include <stddef.h>
#include <stdint.h>

#define LOCK "$s15Synchronization12_MutexHandleV9_lockSlowyys6UInt32VF"
#define UNLOCK "$s15Synchronization12_MutexHandleV11_unlockSlowyyF"
#define SWIFT __attribute__((swiftcall))
#define SELF __attribute__((swift_context)) void *

typedef SWIFT void (*lock_function)(uint32_t, SELF);
typedef SWIFT void (*unlock_function)(SELF);

// On Linux, the contended path of Swift's Mutex is in the runtime, which is not instrumented. Without these wrappers
// around its two functions, contended locks are reported as races.
static void annotate(const char *name, void *mutex) {
  void (*annotation)(void *) = (void (*)(void *))dlsym(RTLD_DEFAULT, name);
  if (annotation) annotation(mutex);
}

SWIFT void lock_slow(uint32_t thread, SELF mutex) __asm__(LOCK);
SWIFT void lock_slow(uint32_t thread, SELF mutex) {
  ((lock_function)dlsym(RTLD_NEXT, LOCK))(thread, mutex);
  annotate("__tsan_acquire", mutex);
}

SWIFT void unlock_slow(SELF mutex) __asm__(UNLOCK);
SWIFT void unlock_slow(SELF mutex) {
  annotate("__tsan_release", mutex);
  ((unlock_function)dlsym(RTLD_NEXT, UNLOCK))(mutex);
}

// ThreadSanitizer installs every handler with all signals blocked (sigaction_impl in tsan_interceptors_posix.cpp).
// MappedFaults jumps out of its handler without restoring the mask, so its second fault would end the process.
int sigaction(int number, const struct sigaction *action, struct sigaction *previous) {
  int (*real)(int, const struct sigaction *, struct sigaction *) = dlsym(RTLD_NEXT, "sigaction");
  if (!action || !(action->sa_flags & SA_NODEFER)) return real(number, action, previous);
  struct sigaction unblocked = *action;
  sigemptyset(&unblocked.sa_mask);
  return real(number, &unblocked, previous);
}
