"""Lets old members start beside the cluster that has replaced theirs."""

from __future__ import annotations

import shlex
from pathlib import Path


def cutting_off_guard(marker: Path | str) -> str:
    """Return a script after which the guard with this marker reaches no peer, as in a partition."""
    return (
        f"""sed -i 's/"peer_endpoints": "[^"]*"/"peer_endpoints": ""/' {shlex.quote(str(marker))}"""
    )
