"""The same requests to Apus and to etcd, compared field by field."""
