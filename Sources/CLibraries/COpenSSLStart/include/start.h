// This module has no interface. Linking it is enough: see start.c.
