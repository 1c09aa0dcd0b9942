"""Protobuf's varints: seven bits in each byte, the lowest first. The highest bit of a byte says
that another one follows."""

ALL_64_BITS = 0xFFFF_FFFF_FFFF_FFFF


def varint(number: int) -> bytes:
    """Encode a number that is not negative."""
    encoded = bytearray()
    while number > 0x7F:
        encoded.append(number & 0x7F | 0x80)
        number >>= 7
    encoded.append(number)
    return bytes(encoded)


def read_varint(message: bytes, at: int, error: type[Exception] | None) -> tuple[int, int]:
    """Return the number at the offset `at`, and the offset after it.

    A number that is cut off or too long raises `error`. With None, its bits so far are returned.
    """
    value = shift = 0
    try:
        if (byte := message[at]) < 0x80:  # as in nearly all tags
            return byte, at + 1
        while shift < 64:
            byte = message[at]
            at += 1
            value |= (byte & 0x7F) << shift
            if byte < 0x80:
                return value & ALL_64_BITS, at
            shift += 7
        problem = "has more than 64 bits"
    except IndexError:
        problem = "is cut off"
    if error is not None:
        raise error(f"a number in a record {problem}")
    return value & ALL_64_BITS, at


def signed(value: int) -> int:
    """Return the int64 that a varint stands for."""
    return value - (1 << 64) if value >> 63 else value
