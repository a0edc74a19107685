// libuv: the event loop.
#pragma once
#include <sys/eventfd.h>
#include <sys/timerfd.h>
#include <uv.h>
