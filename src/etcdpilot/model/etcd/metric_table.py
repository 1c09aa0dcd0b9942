"""Reads the table of etcd's metrics."""

import tomllib
from pkgutil import get_data

METRICS = tomllib.loads((get_data(__package__, "metrics.toml") or b"").decode())


def is_failure(code: str, method: str) -> bool:
    """Tell whether a client has lost something if a request ends with this code of gRPC."""
    table = METRICS["requests"]
    return method in table["methods"] and {code, f"{method} {code}"}.isdisjoint(table["left_out"])
