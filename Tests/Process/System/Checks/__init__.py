"""The tests' own kit, scripts and linters."""
