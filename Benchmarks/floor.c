// The least that a call can cost on libuv, nghttp2 and fdatasync: the floor of scripts/bench.
//
//   floor PORT ANSWER_BYTES [FOLDER]       built with -DFOLLOWERS=2
//
// Answers every gRPC call with so many zeros, without looking at it. With a folder, what came in a turn of the
// loop is first synced there by this process and by its followers, as by members. No Raft, no store.
// A line with the ids of the processes says that it is ready.
#include <fcntl.h>
#include <nghttp2/nghttp2.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include <uv.h>

#define CHECK(condition) ((condition) ? (void)0 : (perror(#condition), exit(1)))
#define FIELD(name, value) \
  {(uint8_t *)name, (uint8_t *)value, sizeof name - 1, sizeof value - 1, NGHTTP2_NV_FLAG_NO_COPY_NAME | NGHTTP2_NV_FLAG_NO_COPY_VALUE}

enum { LOG_BYTES = 64 << 20, CONNECTIONS_MAX = 1024 };

typedef struct {
  uv_tcp_t socket;
  nghttp2_session *session;
} Connection;

static Connection connections[CONNECTIONS_MAX];
static int connection_count, log_file = -1, followers[FOLLOWERS];
static uint8_t batch[LOG_BYTES], *answer;
static size_t batch_bytes, answer_bytes;

// MARK: The log

// Zeroed beforehand and used in a circle, so that a sync has no metadata to write.
static void open_log(const char *folder, int member) {
  char path[4096];
  snprintf(path, sizeof path, "%s/%d.log", folder, member);
  CHECK((log_file = open(path, O_WRONLY | O_CREAT, 0600)) >= 0);
  for (int at = 0; at < LOG_BYTES; at += 4096) CHECK(write(log_file, batch, 4096) == 4096);
  CHECK(fsync(log_file) == 0);
}

static void persist(void) {
  static size_t offset;
  if (offset + batch_bytes > LOG_BYTES) offset = 0;
  CHECK(pwrite(log_file, batch, batch_bytes, offset) == (ssize_t)batch_bytes && fdatasync(log_file) == 0);
  offset += batch_bytes;
}

static int start_follower(const char *folder, int member) {
  int ends[2];
  char ready;
  CHECK(socketpair(AF_UNIX, SOCK_STREAM, 0, ends) == 0);
  pid_t pid = fork();
  CHECK(pid >= 0);
  if (pid > 0) {
    dprintf(1, "%d ", pid);
    close(ends[1]);
    CHECK(read(ends[0], &ready, 1) == 1);
    return ends[0];
  }
  close(ends[0]);
  open_log(folder, member);
  while (write(ends[1], "", 1) == 1 && recv(ends[1], &batch_bytes, sizeof batch_bytes, MSG_WAITALL) > 0 &&
         recv(ends[1], batch, batch_bytes, MSG_WAITALL) > 0)
    persist();
  exit(0);
}

static void replicate(void) {
  struct iovec parts[] = {{&batch_bytes, sizeof batch_bytes}, {batch, batch_bytes}};
  struct msghdr message = {.msg_iov = parts, .msg_iovlen = 2};
  char done;
  for (int each = 0; each < FOLLOWERS; each++) CHECK(sendmsg(followers[each], &message, 0) > 0);
  persist();
  for (int each = 0; each < FOLLOWERS; each++) CHECK(read(followers[each], &done, 1) == 1);
  batch_bytes = 0;
}

// MARK: HTTP/2

// `source->fd` counts what was sent.
static ssize_t read_answer(nghttp2_session *session, int32_t stream, uint8_t *into, size_t room, uint32_t *flags,
                           nghttp2_data_source *source, void *context) {
  static const nghttp2_nv trailers[] = {FIELD("grpc-status", "0")};
  size_t left = answer_bytes - source->fd, count = left < room ? left : room;
  memcpy(into, answer + source->fd, count);
  source->fd += count;
  if (count == left) {
    *flags = NGHTTP2_DATA_FLAG_EOF | NGHTTP2_DATA_FLAG_NO_END_STREAM;
    nghttp2_submit_trailer(session, stream, trailers, 1);
  }
  return count;
}

static int received_frame(nghttp2_session *session, const nghttp2_frame *frame, void *context) {
  static const nghttp2_nv headers[] = {FIELD(":status", "200"), FIELD("content-type", "application/grpc")};
  if (frame->hd.type != NGHTTP2_DATA || !(frame->hd.flags & NGHTTP2_FLAG_END_STREAM)) return 0;
  return nghttp2_submit_response(session, frame->hd.stream_id, headers, 2, &(nghttp2_data_provider){{0}, read_answer});
}

static int received_data(nghttp2_session *session, uint8_t flags, int32_t stream, const uint8_t *bytes, size_t count, void *context) {
  if (log_file < 0) return 0;
  if (batch_bytes + count > LOG_BYTES) replicate();
  memcpy(batch + batch_bytes, bytes, count);
  batch_bytes += count;
  return 0;
}

// MARK: The loop

static void flush(Connection *connection) {
  static char output[512 << 10];
  for (ssize_t count = 1; count > 0;) {
    uv_buf_t rest = uv_buf_init(output, 0);
    const uint8_t *frame;
    while (rest.len < sizeof output / 2 && (count = nghttp2_session_mem_send(connection->session, &frame)) > 0) {
      memcpy(output + rest.len, frame, count);
      rest.len += count;
    }
    while (rest.len > 0) {
      int sent = uv_try_write((uv_stream_t *)connection, &rest, 1);
      if (sent == UV_EAGAIN) usleep(50);
      else if (sent < 0) return;
      else rest = uv_buf_init(rest.base + sent, rest.len - sent);
    }
  }
}

static void end_turn(uv_check_t *check) {
  if (batch_bytes > 0) replicate();
  for (int each = 0; each < connection_count; each++) flush(&connections[each]);
}

static void allocate(uv_handle_t *socket, size_t wanted, uv_buf_t *buffer) {
  static char input[256 << 10];
  *buffer = uv_buf_init(input, sizeof input);
}

static void received(uv_stream_t *socket, ssize_t count, const uv_buf_t *buffer) {
  if (count < 0) uv_read_stop(socket);
  else CHECK(nghttp2_session_mem_recv(((Connection *)socket)->session, (uint8_t *)buffer->base, count) == count);
}

static void accepted(uv_stream_t *listener, int status) {
  CHECK(status == 0 && connection_count < CONNECTIONS_MAX);
  Connection *connection = &connections[connection_count++];
  nghttp2_session_callbacks *callbacks;
  nghttp2_option *options;
  CHECK(nghttp2_session_callbacks_new(&callbacks) == 0 && nghttp2_option_new(&options) == 0);
  nghttp2_session_callbacks_set_on_frame_recv_callback(callbacks, received_frame);
  nghttp2_session_callbacks_set_on_data_chunk_recv_callback(callbacks, received_data);
  nghttp2_option_set_no_closed_streams(options, 1);
  nghttp2_option_set_no_http_messaging(options, 1);
  CHECK(nghttp2_session_server_new2(&connection->session, callbacks, NULL, options) == 0);
  nghttp2_submit_settings(connection->session, 0, &(nghttp2_settings_entry){NGHTTP2_SETTINGS_INITIAL_WINDOW_SIZE, 2 << 20}, 1);
  nghttp2_session_set_local_window_size(connection->session, 0, 0, 16 << 20);
  uv_tcp_init(listener->loop, &connection->socket);
  CHECK(uv_accept(listener, (uv_stream_t *)connection) == 0);
  uv_tcp_nodelay(&connection->socket, 1);
  uv_read_start((uv_stream_t *)connection, allocate, received);
}

int main(int count, char **words) {
  CHECK(count >= 3);
  signal(SIGPIPE, SIG_IGN);
  answer_bytes = 5 + atoi(words[2]);
  CHECK(answer = calloc(1, answer_bytes));
  memcpy(answer + 1, &(uint32_t){htonl(answer_bytes - 5)}, 4);
  if (count > 3) {
    for (int each = 0; each < FOLLOWERS; each++) followers[each] = start_follower(words[3], each + 1);
    open_log(words[3], 0);
  }
  uv_loop_t *loop = uv_default_loop();
  uv_tcp_t listener;
  uv_check_t turn;
  struct sockaddr_in address;
  uv_ip4_addr("127.0.0.1", atoi(words[1]), &address);
  uv_tcp_init(loop, &listener);
  CHECK(uv_tcp_bind(&listener, (struct sockaddr *)&address, 0) == 0 && uv_listen((uv_stream_t *)&listener, CONNECTIONS_MAX, accepted) == 0);
  uv_check_init(loop, &turn);
  uv_check_start(&turn, end_turn);
  dprintf(1, "%d\n", getpid());
  return uv_run(loop, UV_RUN_DEFAULT);
}
