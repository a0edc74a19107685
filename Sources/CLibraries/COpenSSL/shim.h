// OpenSSL: digests, keys, signatures and TLS.
#pragma once
#include <openssl/bio.h>
#include <openssl/bn.h>
#include <openssl/decoder.h>
#include <openssl/ec.h>
#include <openssl/ecdsa.h>
#include <openssl/err.h>
#include <openssl/evp.h>
#include <openssl/hmac.h>
#include <openssl/pem.h>
#include <openssl/rsa.h>
#include <openssl/sha.h>
#include <openssl/ssl.h>
#include <openssl/x509.h>
#include <openssl/x509_vfy.h>
#include <openssl/x509v3.h>

// What Swift cannot import: macros with casts, and functions with a variable number of arguments.

static const int copenssl_public_key = EVP_PKEY_PUBLIC_KEY;

static inline uint64_t apus_ssl_options(void) {
  return SSL_OP_NO_TICKET | SSL_OP_NO_COMPRESSION | SSL_OP_NO_RENEGOTIATION |
         SSL_OP_CIPHER_SERVER_PREFERENCE | SSL_OP_PRIORITIZE_CHACHA;
}

static inline EVP_PKEY *apus_make_ec_key(const char *curve) {
  return EVP_PKEY_Q_keygen(NULL, NULL, "EC", curve);
}

// The library's security level would also refuse certificates by their keys and signatures, which this
// project judges by itself. Everything else stays with the level.
typedef int (*apus_security)(const SSL *, const SSL_CTX *, int, int, int, void *, void *);

static inline int apus_judges(
    const SSL *ssl, const SSL_CTX *context, int operation, int bits, int number, void *other,
    void *standard) {
  switch (operation & ~SSL_SECOP_PEER) {
  case SSL_SECOP_EE_KEY:
  case SSL_SECOP_CA_KEY:
  case SSL_SECOP_CA_MD:
    return 1;
  default:
    return ((apus_security)standard)(ssl, context, operation, bits, number, other, NULL);
  }
}

static inline void apus_accept_all_certificates(SSL_CTX *context) {
  SSL_CTX_set0_security_ex_data(context, (void *)SSL_CTX_get_security_callback(context));
  SSL_CTX_set_security_callback(context, apus_judges);
}
