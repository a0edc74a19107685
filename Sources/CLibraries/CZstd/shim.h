// Zstandard: compression and checksums of backup files.
#pragma once
#include <zstd.h>
