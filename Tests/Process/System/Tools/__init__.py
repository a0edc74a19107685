"""apusctl, apusutl, apus-bench and the launcher."""
