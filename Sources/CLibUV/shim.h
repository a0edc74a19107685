// libuv: the event loop.
#pragma once
#include <sys/eventfd.h>
#include <uv.h>
