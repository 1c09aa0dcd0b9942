"""Installs etcd on test hosts and in Kubernetes, as etcdpilot and others do it."""
