"""CBOR as Kubernetes writes it, to the values of JSON. Its texts are byte strings, and real bytes
have a tag that asks for base64."""

import base64
import io
from collections.abc import Mapping

from etcdpilot.libs.kubernetes.wire import Malformed

SELF_DESCRIBED = b"\xd9\xd9\xf7"  # the tag 55799, with which every stored value begins
AS_BASE64 = 22
# Tags that refer to earlier values. With them, a few bytes can stand for gigabytes.
REFERENCES = (25, 29)


def from_cbor(value: bytes) -> object:
    """Raises Malformed if it is not one complete value that JSON can express."""
    import cbor2

    stream = io.BytesIO(value.removeprefix(SELF_DESCRIBED))
    tags = {AS_BASE64: _base64} | dict.fromkeys(REFERENCES, _refuse)
    try:
        decoder = cbor2.CBORDecoder(stream, semantic_decoders=tags, allow_duplicate_keys=False)
        document = _plain(decoder.decode())
    except (cbor2.CBORError, RecursionError) as wrong:
        raise Malformed(f"invalid CBOR: {wrong}") from None
    if stream.read(1):
        raise Malformed("bytes after the end of the CBOR")
    return document


def _base64(value: object, immutable: bool) -> object:
    return base64.b64encode(value).decode() if isinstance(value, bytes) else value


def _refuse(value: object, immutable: bool) -> object:
    raise Malformed("a reference")


def _plain(value: object) -> object:
    match value:
        case bytes():
            return value.decode("utf-8", errors="replace")
        case None | str() | float():
            return value
        case int() if value.bit_length() <= 64:
            return value
        case list():
            return [_plain(each) for each in value]
        case Mapping() if all(isinstance(name, str | bytes) for name in value):
            return {_plain(name): _plain(each) for name, each in value.items()}
    raise Malformed(f"CBOR with a {type(value).__name__}")
