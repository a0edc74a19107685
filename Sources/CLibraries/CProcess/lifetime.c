#define _GNU_SOURCE
#include "apus_process.h"

#include <errno.h>
#include <signal.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

int apus_set_parent_death_signal(int number) {
  return prctl(PR_SET_PDEATHSIG, (long)number);
}

int apus_parent_death_signal(void) {
  int number = 0;
  prctl(PR_GET_PDEATHSIG, &number);
  return number;
}

int apus_become_subreaper(void) { return prctl(PR_SET_CHILD_SUBREAPER, 1L); }

int apus_spawn_tethered(pid_t *pid, char *const arguments[], pid_t group) {
  const pid_t parent = getpid();
  // The child shares this memory until it executes the program (vfork(2)).
  volatile int failure = 0;
  sigset_t none;
  sigemptyset(&none);
  const pid_t child = vfork();
  if (child == 0) {
    // No signal comes if the parent has died already.
    if (apus_set_parent_death_signal(SIGKILL) == 0 && getppid() == parent &&
        (group == 0 || setpgid(0, group) == 0) && sigprocmask(SIG_SETMASK, &none, NULL) == 0) {
      execvp(arguments[0], arguments);
    }
    failure = errno;
    _exit(127);
  }
  if (child < 0) return errno;
  if (failure != 0) waitpid(child, NULL, 0);
  *pid = child;
  return failure;
}

pid_t apus_fork_witness(pid_t group) {
  const pid_t parent = getpid(), child = fork();
  if (child != 0) {
    if (child > 0 && group > 0) setpgid(child, group);
    return child;
  }
  if (apus_set_parent_death_signal(SIGKILL) != 0 || getppid() != parent) _exit(0);
  // A signal by program name misses the command, so it must miss the witness too (program_invocation_name(3)).
  memset(program_invocation_name, '-', strlen(program_invocation_name));
  sigset_t awaited;
  sigemptyset(&awaited);
  sigaddset(&awaited, SIGINT);
  sigaddset(&awaited, SIGTERM);
  int number;
  while ((number = sigwaitinfo(&awaited, NULL)) < 0) {}
  _exit(number);
}
