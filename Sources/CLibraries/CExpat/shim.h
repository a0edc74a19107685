// Expat: the XML in responses of S3.
#pragma once
#include <expat.h>
