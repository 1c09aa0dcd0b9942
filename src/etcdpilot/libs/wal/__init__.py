"""etcd's write-ahead log (WAL), read without etcd."""
