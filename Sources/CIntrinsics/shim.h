// What Swift cannot name itself: the processor's CRC-32C instruction, system calls, what glibc
// declares for GNU sources only. Header only.
#pragma once
#include <errno.h>
#include <malloc.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>
#include <sys/vfs.h>

#if defined(__x86_64__)
// SSE 4.2 is older than every machine that runs this, but is still asked for at run time.
static inline int apus_has_crc32c(void) { return __builtin_cpu_supports("sse4.2"); }

__attribute__((target("sse4.2")))
static inline uint32_t apus_crc32c(uint32_t state, const uint8_t *bytes, size_t count) {
  uint64_t wide = state;
  while (count >= 8) {
    uint64_t word;
    memcpy(&word, bytes, 8);
    wide = __builtin_ia32_crc32di(wide, word);
    bytes += 8;
    count -= 8;
  }
  state = (uint32_t)wide;
  while (count > 0) {
    state = __builtin_ia32_crc32qi(state, *bytes);
    bytes += 1;
    count -= 1;
  }
  return state;
}
#else
static inline int apus_has_crc32c(void) { return 0; }
static inline uint32_t apus_crc32c(uint32_t state, const uint8_t *bytes, size_t count) {
  (void)bytes;
  (void)count;
  return state;
}
#endif

extern int sync_file_range(int file, int64_t offset, int64_t bytes, unsigned int flags);

// Hands a file's changed pages to the disk and waits for them: no journal commit, no cache flush.
// Returns an errno value or 0. Linux tells an error of writing back once per open file (errseq_t in
// mm/filemap.c): one that is passed over here is gone, and the next fdatasync answers 0.
static inline int apus_write_back(int file) {
  return sync_file_range(file, 0, 0, 1 | 2 | 4) == 0 ? 0 : errno; // wait before, write, wait after
}

extern int fallocate(int file, int mode, int64_t offset, int64_t bytes);

// Gives a part of a file blocks that read as zeros and were not written, whatever was there (fallocate(2),
// "Zeroing file space": FALLOC_FL_ZERO_RANGE). Returns an errno value or 0.
static inline int apus_reserve_zeros(int file, int64_t offset, int64_t bytes) {
  return fallocate(file, 0x10, offset, bytes) == 0 ? 0 : errno;
}

// btrfs takes new blocks for every write, also over old ones (linux/magic.h: BTRFS_SUPER_MAGIC).
static inline int apus_is_on_btrfs(const char *path) {
  struct statfs status;
  return statfs(path, &status) == 0 && status.f_type == 0x9123683E;
}

// Gives free memory of all heaps back to the system.
static inline void apus_trim_heaps(void) { malloc_trim(0); }

// Asks for memory that will be read soon. Never faults.
static inline void apus_prefetch(const void *address) { __builtin_prefetch(address); }

/// memmem(3), which the C library only shows to programs that ask for GNU's extensions.
static inline const void *apus_find(const void *bytes, size_t count, const void *wanted, size_t wanted_count) {
  extern void *memmem(const void *, size_t, const void *, size_t);
  return memmem(bytes, count, wanted, wanted_count);
}
