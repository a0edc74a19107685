"""Makes each file call of Apus fail, one run for each (docs/testing.md#failing-file-calls)."""
