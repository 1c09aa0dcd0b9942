"""Turns the bytes of a file into the text that the rules read, and a corrected text back."""

from __future__ import annotations

import re
from codecs import BOM_UTF8
from collections import Counter
from difflib import SequenceMatcher

LINE_END = re.compile(r"\r\n|\r|\n")
LINE = re.compile(r"[^\r\n]*(?:\r\n|\r|\n)|[^\r\n]+")


def text_of(saved: bytes) -> str:
    """Without a byte-order mark, and with \\n as every line end. UnicodeDecodeError unless it is
    UTF-8."""
    return LINE_END.sub("\n", saved.decode("utf-8-sig"))


def saved_like(saved: bytes, text: str) -> bytes:
    """`text` with the byte-order mark and the line ends of `saved`. If they are mixed, lines that
    stay keep their own, and new ones get the most frequent."""
    before = saved.decode("utf-8-sig")
    ends = Counter(LINE_END.findall(before))
    usual = ends.most_common(1)[0][0] if ends else "\n"
    lines = LINE.findall(text.replace("\n", usual))
    if len(ends) > 1:
        old = LINE.findall(before)
        alike = [LINE_END.sub(usual, line) for line in old]
        for block in SequenceMatcher(None, alike, lines, autojunk=False).get_matching_blocks():
            lines[block.b : block.b + block.size] = old[block.a : block.a + block.size]
    return (BOM_UTF8 if saved.startswith(BOM_UTF8) else b"") + "".join(lines).encode()
