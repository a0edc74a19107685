/* Preloaded into a member. While the symbolic link that HANGING_SYNC names exists, syncs hang for every file
   whose path contains the link's target. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

static int hangs(int file) {
  char link[64], path[1024] = "", part[256] = "";
  snprintf(link, sizeof link, "/proc/self/fd/%d", file);
  return readlink(getenv("HANGING_SYNC"), part, sizeof part - 1) > 0
    && readlink(link, path, sizeof path - 1) > 0 && strstr(path, part);
}

#define SYNCS(name) \
  int name(int file) { \
    while (hangs(file)) usleep(10000); \
    return ((int (*)(int))dlsym(RTLD_NEXT, #name))(file); \
  }
SYNCS(fdatasync)
SYNCS(fsync)
