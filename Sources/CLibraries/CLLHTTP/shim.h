// llhttp: HTTP/1.1 messages, on systems without http-parser.
#pragma once
#include <llhttp.h>
