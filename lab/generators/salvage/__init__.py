"""Trials of `recover data`: damaged copies of real data directories, judged by a real etcd."""
