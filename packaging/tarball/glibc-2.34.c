// The functions that the static libraries take from glibc 2.35 and 2.36, written for glibc 2.34.
// The linker prefers these definitions to those of the build machine's glibc.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <link.h>
#include <math.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/random.h>

// For the Swift runtime. The square of a float cannot overflow a double.
float hypotf(float x, float y) {
  return isinf(x) || isinf(y) ? INFINITY : (float)sqrt((double)x * x + (double)y * y);
}

// For the seeds of expat's hash tables. The interface cannot report an error, so glibc aborts too.
void arc4random_buf(void *buffer, size_t count) {
  for (size_t done = 0; done < count;) {
    ssize_t added = getrandom((char *)buffer + done, count - done, 0);
    if (added < 0 && errno != EINTR) abort();
    if (added > 0) done += added;
  }
}

// For std::random_device.
uint32_t arc4random(void) {
  uint32_t value;
  arc4random_buf(&value, sizeof value);
  return value;
}

struct search {
  uintptr_t address;
  void *unwind_table;
};

static int search_object(struct dl_phdr_info *object, size_t size, void *argument) {
  struct search *search = argument;
  int contains_address = 0;
  search->unwind_table = NULL;
  for (int index = 0; index < object->dlpi_phnum; index++) {
    const ElfW(Phdr) *segment = &object->dlpi_phdr[index];
    uintptr_t start = object->dlpi_addr + segment->p_vaddr;
    if (segment->p_type == PT_GNU_EH_FRAME) search->unwind_table = (void *)start;
    if (segment->p_type == PT_LOAD && search->address - start < segment->p_memsz) contains_address = 1;
  }
  return contains_address;
}

// For libgcc's unwinder, which needs only dlfo_eh_frame on x86-64 and AArch64 (_Unwind_Find_FDE in
// libgcc/unwind-dw2-fde-dip.c).
int _dl_find_object(void *address, struct dl_find_object *result) {
  struct search search = {.address = (uintptr_t)address};
  if (!dl_iterate_phdr(search_object, &search)) return -1;
  *result = (struct dl_find_object){.dlfo_eh_frame = search.unwind_table};
  return 0;
}
