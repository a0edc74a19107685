// A library for LD_PRELOAD, for test_start_and_exit.py.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <stdio.h>
#include <stdlib.h>

// As libfaketime does. It moves the environment away from the arguments.
__attribute__((constructor)) static void change_environment(void) { setenv("PRELOADED", "1", 1); }

// OpenSSL calls this only when it frees its global state.
static void report(void) { fputs("OpenSSL was freed\n", stderr); }

void exit(int code) {
  int (*on_cleanup)(void (*)(void)) = dlsym(RTLD_DEFAULT, "OPENSSL_atexit");
  fputs(on_cleanup && on_cleanup(report) ? "watching OpenSSL\n" : "", stderr);
  ((void (*)(int))dlsym(RTLD_NEXT, "exit"))(code);
  abort();
}
