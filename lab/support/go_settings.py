"""Passes the tests' settings of the Go runtime on to test hosts and pods."""

import os


def go_settings() -> dict[str, str]:
    """Return the variables for services and containers. Benchmarks set none."""
    return {name: os.environ[name] for name in ("GOMAXPROCS",) if name in os.environ}


def kubernetes_settings() -> dict[str, str]:
    """Kubernetes itself also gets more memory, so that it collects its garbage less often."""
    settings = go_settings()
    return settings and settings | {"GOGC": "300"}
