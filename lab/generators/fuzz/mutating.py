"""Damages a sample at random. The same seed gives the same input."""

from __future__ import annotations

import re
from collections.abc import Sequence
from random import Random

OF_TEXTS = (
    *"\"'`\\$#;=:,-|&<>(){}[]%*!?@~ \t\n",
    *(
        "\\\n",
        "\r\n",
        "\n\n",
        "\n  ",
        "\n- ",
        ": ",
        "--",
        "${",
        "$(",
        "<<EOF\n",
        "\nEOF\n",
        "\n```\n",
    ),
    *("{{", "}}", "{% if a %}", "{% endif %}", "&a ", "*a", "<<: ", "\n---\n", "export ", "sh -c "),
    *("\u2013", "\u00a0", "\u201c", "\ufeff", "\u0085", "\u2028", "²", "٣", "\U0001f600", "\x1b"),
    *("0", "-1", "9" * 30, "9" * 5000, "1e999", "://[", "null", "[" * 300),
)
OF_BINARIES = (
    *(bytes([byte]) for byte in (0, 1, 2, 8, 10, 0x12, 0x7F, 0x80, 0xFF)),
    *(number.to_bytes(8, "little") for number in (0, 2, 2**16 - 1, 2**31, 2**63 - 1, 2**64 - 1)),
    b"\xff" * 9 + b"\x01",
)


def mutated_text(chance: Random, samples: Sequence[bytes]) -> bytes:
    """Words, signs and lines are inserted, removed and exchanged, also between samples."""
    text = chance.choice(samples).decode(errors="replace")
    for _ in range(chance.randint(1, 4)):
        pattern = chance.choice((r"\w+|.", r"\S+|\s+", r"[^\n]+\n?|\n"))
        parts = re.findall(pattern, text, re.DOTALL) or [""]
        others = re.findall(pattern, chance.choice(samples).decode(errors="replace"), re.DOTALL)
        at = chance.randrange(len(parts))
        new = chance.choice(("", chance.choice(OF_TEXTS), chance.choice(others or [""])))
        end = chance.choices((at, at + 1, at + 3, len(parts)), (5, 5, 1, 1))[0]
        text = "".join((*parts[:at], new, *parts[end:]))
    return text.encode()


def mutated_bytes(chance: Random, samples: Sequence[bytes]) -> bytes:
    """Most changes keep the length, and hit bytes that are in use: files of etcd have pages with
    fixed places, and many zeros."""
    data = bytearray(chance.choice(samples))
    for _ in range(chance.randint(1, 4)):
        places = (chance.randrange(len(data) or 1) for _ in range(200))
        at = next((place for place in places if any(data[place : place + 8])), 0)
        source = chance.randrange(len(data) or 1)
        new = chance.choice(
            (chance.choice(OF_BINARIES), chance.randbytes(2), bytes(data[source : source + 16]))
        )
        end = chance.choices((at + len(new), at, len(data)), (12, 1, 1))[0]
        data[at:end] = new
    return bytes(data)
