"""Turns the bytes of a text file into text, whichever editor has saved it, and back."""

import json
import re
from collections import Counter
from collections.abc import Iterator, Sequence

LINE_END = re.compile(r"\r\n|\r|\n")
LINE = re.compile(r"[^\r\n]*(?:\r\n|\r|\n)|[^\r\n]+")
MARK = "\ufeff"
OTHER_FORMATS = {
    b"\x1f\x8b": ("compressed with gzip", "Unpack it with gunzip."),
    b"\xfd7zXZ\0": ("compressed with xz", "Unpack it with unxz."),
    b"\x28\xb5\x2f\xfd": ("compressed with zstd", "Unpack it with unzstd."),
    b"BZh91AY&SY": ("compressed with bzip2", "Unpack it with bunzip2."),
    b"PK\x03\x04": (
        "a zip archive, or the document of a word processor",
        "Unpack it, or save it as plain text.",
    ),
    b"{\\rtf": ("in Rich Text Format", "Save it as plain text."),
}


class NotText(ValueError):
    """`why` is a sentence that begins with "It" or names a line. `cure` says what to do."""

    def __init__(self, why: str, cure: str) -> None:
        super().__init__(why)
        self.why, self.cure = why, cure


def encoding_of(head: bytes) -> tuple[bytes, str]:
    """The byte-order mark and the encoding of a file that begins with `head`. NotText if it is in
    another known format."""
    for magic, (what, cure) in OTHER_FORMATS.items():
        if head.startswith(magic):
            raise NotText(f"It is {what}.", cure)
    # It goes by the mark, or else by the zeros of the first character. So unlike a detector that
    # uses statistics, it never takes UTF-8 text for something else, however short that is.
    match json.detect_encoding(head):
        case "utf-8-sig":
            return MARK.encode(), "utf-8"
        case "utf-16" | "utf-32" as family:
            order = "le" if head.startswith(MARK.encode(f"{family}-le")) else "be"
            return MARK.encode(f"{family}-{order}"), f"{family}-{order}"
        case "utf-16-le" | "utf-16-be" as encoding:
            return b"", encoding
        case _:  # also UTF-32 without a mark: a truncated log and a database begin with zeros
            return b"", "utf-8"


def text_of(saved: bytes) -> str:
    """Without a byte-order mark, and with \\n as every line end. NotText if it is no text."""
    return decoded(saved).replace("\r\n", "\n").replace("\r", "\n")


def decoded(saved: bytes) -> str:
    """The same with the line ends that it has."""
    mark, encoding = encoding_of(saved[:16])
    content = saved[len(mark) :]
    try:
        text = content.decode(encoding)
    except UnicodeDecodeError as error:
        if b"\0" in content and (encoding == "utf-8" or not mark):
            raise binary() from None
        line = content[: error.start].decode(encoding).count("\n") + 1
        raise wrongly_encoded(line, encoding) from None
    if "\0" in text:
        raise binary()
    return text


def binary() -> NotText:
    return NotText(
        "It contains zero bytes: it is binary, or parts of it are UTF-16.",
        "Check the path, or save the file as UTF-8.",
    )


def wrongly_encoded(line: int, encoding: str = "utf-8") -> NotText:
    name = encoding.upper().removesuffix("-LE").removesuffix("-BE")
    return NotText(f"A character in line {line} is not {name}.", "Save the file as UTF-8.")


def saved_like(saved: bytes, text: str) -> bytes:
    """`text` with the encoding, the byte-order mark and the line ends of `saved`. If they are
    mixed, lines that stay keep their own, and new ones get the most frequent."""
    mark, encoding = encoding_of(saved[:16])
    before = decoded(saved)
    ends = Counter(LINE_END.findall(before))
    usual = ends.most_common(1)[0][0] if ends else "\n"
    lines = LINE.findall(text.replace("\n", usual))
    if len(ends) > 1:
        old = LINE.findall(before)
        kept: list[str] = []
        at = 0
        for gone, come in changed_lines([LINE_END.sub(usual, line) for line in old], lines):
            kept += [*old[at : gone.start], *lines[come]]
            at = gone.stop
        lines = kept + old[at:]
    return mark + "".join(lines).encode(encoding)


def changed_lines(old: Sequence[str], new: Sequence[str]) -> Iterator[tuple[slice, slice]]:
    """Each run of old lines that was replaced, and the new lines in its place. It takes linear
    time, which difflib does not, and may list a few more lines than it must."""
    i = j = 0
    while i < len(old) or j < len(new):
        if i < len(old) and j < len(new) and old[i] == new[j]:
            i, j = i + 1, j + 1
            continue
        k, m = _next_common_line(old, new, i, j)
        yield slice(i, k), slice(j, m)
        i, j = k, m


def _next_common_line(old: Sequence[str], new: Sequence[str], i: int, j: int) -> tuple[int, int]:
    in_old: dict[str, int] = {}
    in_new: dict[str, int] = {}
    for step in range(max(len(old) - i, len(new) - j)):
        if i + step < len(old):
            in_old.setdefault(old[i + step], i + step)
        if j + step < len(new):
            in_new.setdefault(new[j + step], j + step)
            if new[j + step] in in_old:
                return in_old[new[j + step]], j + step
        if i + step < len(old) and old[i + step] in in_new:
            return i + step, in_new[old[i + step]]
    return len(old), len(new)
