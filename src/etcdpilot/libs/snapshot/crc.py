"""CRC-32C of pieces that are hashed separately and then combined.

The checksum of `a + b` follows from those of `a` and of `b` and the length of `b`: the first is
multiplied by x^(8·length) modulo the polynomial, as if that many zero bytes followed, and the
second is added (Mark Adler's method, as in zlib's crc32_combine)."""

from dataclasses import dataclass

from google_crc32c import extend

POLYNOMIAL = 0x82F63B78  # Castagnoli's, its lowest power first
ONE = 1 << 31  # x^0
BYTE = 1 << 23  # x^8


@dataclass(slots=True)
class CrcPiece:
    """The checksum of what was hashed so far, and its length."""

    value: int = 0
    size: int = 0

    def add(self, data: bytes) -> None:
        self.value = extend(self.value, data)
        self.size += len(data)


def joined(value: int, *pieces: CrcPiece) -> int:
    """The checksum of the data that `value` belongs to, followed by the pieces."""
    for piece in pieces:
        value = multiplied(value, power(BYTE, piece.size)) ^ piece.value
    return value


def power(base: int, exponent: int) -> int:
    found = ONE
    while exponent:
        if exponent & 1:
            found = multiplied(found, base)
        base = multiplied(base, base)
        exponent >>= 1
    return found


def multiplied(one: int, other: int) -> int:
    """Two polynomials over GF(2) modulo Castagnoli's; bit 31 is x^0."""
    product = 0
    for place in range(31, -1, -1):
        if one >> place & 1:
            product ^= other
        other = other >> 1 ^ (POLYNOMIAL if other & 1 else 0)
    return product
