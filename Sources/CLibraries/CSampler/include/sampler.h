#pragma once

#include <elf.h>
#include <stdbool.h>
#include <stdint.h>

typedef struct {
  int thread;
  /// The periods of CPU time that the sample stands for. A long system call spans several.
  int periods;
  int frame_count;
  /// The interrupted instruction, and then its callers.
  uintptr_t frames[62];
} apus_sample;

/// Samples a thread of this process after `first` nanoseconds of its CPU time, and then in each
/// `period`. Both are positive and below a second. Returns a timer, or a negated errno.
int apus_start_sampling(int thread, long first, long period);

void apus_stop_sampling(int timer);

/// Removes any one sample from the buffer, unless it is empty. Only one thread may call it.
bool apus_take_sample(apus_sample *sample);

/// The periods for which the buffer has been full since the last call.
long apus_take_lost_periods(void);

typedef struct {
  /// The path of a shared library, "" for the program, and NULL if no code has that address.
  const char *file;
  /// The address as the file's symbols give it.
  uintptr_t address;
  /// The function's name if a shared library exports it, and otherwise NULL.
  const char *symbol;
} apus_code;

apus_code apus_find_code(uintptr_t address);

/// The full name of a Swift symbol, which the caller must free, or NULL for other symbols.
char *apus_demangle(const char *symbol);
