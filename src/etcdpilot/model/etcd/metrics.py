"""Reads the table of etcd's metrics."""

import tomllib
from pkgutil import get_data

METRICS = tomllib.loads((get_data(__package__, "metrics.toml") or b"").decode())
