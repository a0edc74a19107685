"""Programs that have done everything many times. See docs/testing.md."""
