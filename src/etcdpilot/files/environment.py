"""Keeps our variables from the programs that we start: some of them are passphrases."""

import os

ETCD_PREFIXES = ("ETCD_", "ETCDCTL_", "ETCDUTL_")  # etcd and its tools read these as options


def child_environment(*dropped: str) -> dict[str, str]:
    """Return this process's environment without `ETCDPILOT_*`, and without these prefixes."""
    prefixes = ("ETCDPILOT_", *dropped)
    return {name: value for name, value in os.environ.items() if not name.startswith(prefixes)}
