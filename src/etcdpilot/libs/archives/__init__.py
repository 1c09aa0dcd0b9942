"""Finds etcd's data in compressed files and archives."""
