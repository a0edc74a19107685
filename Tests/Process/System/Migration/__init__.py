"""Mixed clusters, the way back to etcd, and upgrades."""
