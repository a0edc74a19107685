apiVersion: v2
name: apus
description: A distributed key-value store that replaces etcd
type: application
version: 0.8.0
appVersion: 0.8.0
kubeVersion: ">=1.25.0-0"
keywords: [etcd, key-value, raft]
