"""etcd's v2 API, and the discovery tokens that began with it."""
