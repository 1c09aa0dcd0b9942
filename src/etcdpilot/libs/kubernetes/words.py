"""Types that are messages in protobuf and one string or number in JSON: times, quantities, a port
by number or name."""

import json
import re
from datetime import UTC, datetime, timedelta
from decimal import Decimal

from etcdpilot.libs.kubernetes.cbor import SELF_DESCRIBED, from_cbor
from etcdpilot.libs.kubernetes.wire import Malformed, fields, texts
from etcdpilot.libs.varint import signed

EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
UNITS = (("h", 3600 * 10**9), ("m", 60 * 10**9))
QUANTITY = re.compile(rb"[+-]?\d*\.?\d*([KMGTPE]i|[numkMGTPE]|[eE][+-]?\d+)?")


def time(raw: bytes, precision: str = "seconds") -> str | int | None:
    """As `2024-05-06T07:08:09Z`; Go's zero time has no fields, and is null."""
    numbers = _numbers(raw)
    seconds, nanos = numbers.get(1, 0), numbers.get(2, 0)
    if not numbers:
        return None
    try:
        moment = EPOCH + timedelta(seconds=seconds, microseconds=nanos // 1000)
    except OverflowError:
        return seconds
    return moment.isoformat(timespec=precision).replace("+00:00", "Z")


def duration(raw: bytes) -> str:
    """As Go writes it: `1h2m3.5s`."""
    left = _numbers(raw).get(1, 0)
    sign, left = ("-", -left) if left < 0 else ("", left)
    for unit, size in (("ns", 1), ("µs", 1000), ("ms", 10**6)):
        if 0 < left < size * 1000:
            return f"{sign}{Decimal(left) / size:f}{unit}"
    words = ""
    for unit, size in UNITS:
        if words or left >= size:
            words += f"{left // size}{unit}"
        left %= size
    return f"{sign}{words}{Decimal(left) / 10**9:f}s"


def quantity(raw: bytes) -> str:
    """`100m`, `1Gi`: also a string in protobuf."""
    text = texts(raw).get(1, b"0")
    if not QUANTITY.fullmatch(text):
        raise Malformed("a quantity that is not a number")
    return text.decode()


def strings(raw: bytes) -> list[str]:
    """A list as the value of a map, which protobuf has to wrap in a message."""
    items = (field.value for field in fields(raw) if isinstance(field.value, bytes))
    return [each.decode("utf-8", errors="replace") for each in items]


def int_or_string(raw: bytes) -> object:
    """1 says which of the two it is, 2 holds the number, 3 the text."""
    text = texts(raw).get(3, b"")
    numbers = _numbers(raw)
    return text.decode("utf-8", errors="replace") if numbers.get(1) == 1 else numbers.get(2, 0)


def raw_json(raw: bytes) -> object:
    """JSON or CBOR inside a message, such as the fields that a manager owns."""
    text = texts(raw).get(1) or b"null"
    if text.startswith(SELF_DESCRIBED):
        return from_cbor(text)
    try:
        return json.loads(text.decode("utf-8", errors="replace"))
    except ValueError, RecursionError:
        raise Malformed("what should be JSON is not") from None


def _numbers(raw: bytes) -> dict[int, int]:
    return {
        field.number: signed(field.value) for field in fields(raw) if isinstance(field.value, int)
    }
