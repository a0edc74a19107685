// Calls of the loader and of Swift's runtime that Swift does not declare.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <link.h>
#include <string.h>

#include "sampler.h"

extern char *swift_demangle(const char *name, size_t length, char *output, size_t *size,
                            uint32_t flags);

static int find_in_file(struct dl_phdr_info *file, size_t size, void *argument) {
  apus_code *code = argument;
  uintptr_t address = code->address - file->dlpi_addr;
  for (int index = 0; index < file->dlpi_phnum; index++) {
    const ElfW(Phdr) *segment = &file->dlpi_phdr[index];
    if (!(segment->p_flags & PF_X) || address - segment->p_vaddr >= segment->p_memsz) continue;
    *code = (apus_code){.file = file->dlpi_name, .address = address};
    return 1;
  }
  return 0;
}

apus_code apus_find_code(uintptr_t address) {
  apus_code code = {.address = address};
  Dl_info found;
  if (dl_iterate_phdr(find_in_file, &code) && *code.file && dladdr((void *)address, &found)) {
    code.symbol = found.dli_sname;
  }
  return code;
}

char *apus_demangle(const char *symbol) {
  return swift_demangle(symbol, strlen(symbol), NULL, NULL, 0);
}
