"""The operator's log: one line for each message, on stderr."""

import os
from datetime import UTC, datetime

from etcdpilot.model.sentences import clean


def log(text: str) -> None:
    """One write, because the rounds of all clusters share the stream."""
    line = clean(" ".join(text.split()))
    os.write(2, f"{datetime.now(UTC):%Y-%m-%dT%H:%M:%SZ} {line}\n".encode(errors="replace"))
