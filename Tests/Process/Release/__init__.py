"""The checks before a release, which `scripts/test release` runs."""
