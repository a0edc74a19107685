// Crashes under the programs' crash handler: overflow main|thread|null
#include <pthread.h>
#include <string.h>

#include "crash.h"

static volatile int depth;

static void recurse(void) {
  volatile char frame[2000] = {0};
  if (++depth > frame[0]) recurse();
}

static void *begin_recursion(void *unused) {
  recurse();
  return NULL;
}

int main(int count, char **words) {
  apus_report_crashes("a test");
  if (strcmp(words[1], "null") == 0) return *(volatile int *)NULL;
  if (strcmp(words[1], "main") == 0) begin_recursion(NULL);
  pthread_t thread;
  pthread_create(&thread, NULL, begin_recursion, NULL);
  return pthread_join(thread, NULL);
}
