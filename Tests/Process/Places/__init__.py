"""etcd and Apus in the same random place. See docs/testing.md."""
