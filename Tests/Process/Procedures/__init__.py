"""Recovery procedures, run on etcd and on Apus. See docs/testing.md."""
