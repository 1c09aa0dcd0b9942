"""Logs each request to another machine with its duration, at the level DEBUG.

Callers name only the kind of a request. Keys, values, arguments and the texts of errors stay out,
because any of them can contain a secret.
"""

import logging
import time
from collections.abc import Iterator
from contextlib import contextmanager

REQUESTS = logging.getLogger("etcdpilot.requests")


def is_tracing() -> bool:
    return REQUESTS.isEnabledFor(logging.DEBUG)


@contextmanager
def traced(protocol: str, place: object, what: str) -> Iterator[None]:
    began, ending = time.monotonic(), ""
    try:
        yield
    except BaseException as error:
        kind = getattr(error, "traced_as", type(error).__name__)
        ending = f": failed ({kind})" if isinstance(error, Exception) else ": cancelled"
        raise
    finally:
        milliseconds = (time.monotonic() - began) * 1000
        REQUESTS.debug("%8.1f ms  %-4s  %s  %s%s", milliseconds, protocol, place, what, ending)
