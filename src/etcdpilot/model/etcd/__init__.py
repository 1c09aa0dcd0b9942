"""Facts about etcd: its answers, options and releases."""
