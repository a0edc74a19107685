// LMDB: the copy-on-write B+tree under the store, and calls that survive a fault in a mapped file.
#pragma once
#include <lmdb.h>
#include <pthread.h>
#include <setjmp.h>

// What a guarded call returns after a fault. It lies outside LMDB's codes and errno's.
#define APUS_FAULT (-40000)

// Swift cannot call sigsetjmp, and a jump must not skip Swift frames, so the guarded calls are in C.
// `slot` is a pthread key. The signal mask is not saved, because the handler runs with SA_NODEFER.
#define APUS_GUARDED(slot, call)                    \
  sigjmp_buf escape;                                \
  if (sigsetjmp(escape, 0) != 0) return APUS_FAULT; \
  pthread_setspecific(slot, &escape);               \
  int code = call;                                  \
  pthread_setspecific(slot, NULL);                  \
  return code

// Makes this thread's guarded call return APUS_FAULT. Returns if the thread is not in one.
static inline void apus_leave_guarded_call(unsigned slot) {
  sigjmp_buf *escape = pthread_getspecific(slot);
  if (escape == NULL) return;
  pthread_setspecific(slot, NULL);
  siglongjmp(*escape, 1);
}

static inline int apus_touch_pages(const volatile char *bytes, size_t count) {
  for (size_t at = 0; at < count; at += 4096) (void)bytes[at];
  if (count > 0) (void)bytes[count - 1];
  return 0;
}

static inline int apus_guarded_touch(unsigned slot, const void *bytes, size_t count) {
  APUS_GUARDED(slot, apus_touch_pages(bytes, count));
}

static inline int apus_guarded_get(unsigned slot, MDB_txn *txn, MDB_dbi table, MDB_val *key, MDB_val *value) {
  APUS_GUARDED(slot, mdb_get(txn, table, key, value));
}

static inline int apus_guarded_put(
    unsigned slot, MDB_txn *txn, MDB_dbi table, MDB_val *key, MDB_val *value, unsigned flags) {
  APUS_GUARDED(slot, mdb_put(txn, table, key, value, flags));
}

static inline int apus_guarded_cursor_open(unsigned slot, MDB_txn *txn, MDB_dbi table, MDB_cursor **cursor) {
  APUS_GUARDED(slot, mdb_cursor_open(txn, table, cursor));
}

static inline int apus_guarded_cursor_renew(unsigned slot, MDB_txn *txn, MDB_cursor *cursor) {
  APUS_GUARDED(slot, mdb_cursor_renew(txn, cursor));
}

static inline int apus_guarded_cursor_get(
    unsigned slot, MDB_cursor *cursor, MDB_val *key, MDB_val *value, MDB_cursor_op operation) {
  APUS_GUARDED(slot, mdb_cursor_get(cursor, key, value, operation));
}

static inline int apus_guarded_cursor_del(unsigned slot, MDB_cursor *cursor) {
  APUS_GUARDED(slot, mdb_cursor_del(cursor, 0));
}

static inline int apus_guarded_stat(unsigned slot, MDB_txn *txn, MDB_dbi table, MDB_stat *statistics) {
  APUS_GUARDED(slot, mdb_stat(txn, table, statistics));
}

static inline int apus_guarded_commit(unsigned slot, MDB_txn *txn) {
  APUS_GUARDED(slot, mdb_txn_commit(txn));
}
