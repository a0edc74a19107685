#include <openssl/crypto.h>

// By default exit() frees OpenSSL's global state, which crashes a thread that still uses TLS or is
// just ending. Only the first initialization can turn that off (OPENSSL_init_crypto(3)), and almost
// any call into OpenSSL initializes it, so this runs before main.
__attribute__((constructor)) static void keep_openssl_at_exit(void) {
  OPENSSL_init_crypto(OPENSSL_INIT_NO_ATEXIT, NULL);
}
