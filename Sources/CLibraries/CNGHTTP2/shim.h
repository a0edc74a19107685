// nghttp2: HTTP/2 frames and HPACK, no I/O.
#pragma once
#include <nghttp2/nghttp2.h>

// SETTINGS_NO_RFC7540_PRIORITIES (RFC 9218, 2.1), which nghttp2 names only from 1.48 on.
static const nghttp2_settings_id apus_settings_no_priority_tree = (nghttp2_settings_id)9;

// Schedules a stream round-robin with the others. It has an effect only after the setting above.
//
// nghttp2 1.65 dropped the priority tree, in which that was the default. Its other scheduler sends
// all data of the oldest stream first, unless the stream is incremental
// (session_sched_reschedule_stream in lib/nghttp2_session.c).
static inline void apus_interleave_stream(nghttp2_session *session, int32_t stream) {
#if NGHTTP2_VERSION_NUM >= 0x013000
  nghttp2_extpri priority = {.urgency = NGHTTP2_EXTPRI_DEFAULT_URGENCY, .inc = 1};
  nghttp2_session_change_extpri_stream_priority(session, stream, &priority, 1);
#endif
}

// Weak, because the library at run time may be older or newer than these headers.
void nghttp2_option_set_glitch_rate_limit(nghttp2_option *option, uint64_t burst, uint64_t rate)
    __attribute__((weak));

// Newer releases close a connection after 1,000 "glitches" (nghttp2.h of 1.68). They count each DATA
// frame that was under way when its stream was refused or cancelled, which no peer can avoid.
static inline void apus_allow_glitches(nghttp2_option *option) {
  if (nghttp2_option_set_glitch_rate_limit) nghttp2_option_set_glitch_rate_limit(option, INT64_MAX, 1);
}
