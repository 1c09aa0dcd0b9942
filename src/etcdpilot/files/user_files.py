"""The one reader for files that users have chosen. It enforces the limits of `model/inputs.py`,
reads every ordinary encoding, and names the file and the cause in each error."""

import codecs
import hashlib
import io
import json
import os
import re
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from itertools import chain
from pathlib import Path
from typing import Any, BinaryIO, cast

from etcdpilot.files.misplaced_secrets import is_plainly_path, require_path
from etcdpilot.libs import pem
from etcdpilot.libs.pem_text import PemError
from etcdpilot.libs.saved_text import (
    NotText,
    binary,
    decoded,
    encoding_of,
    text_of,
    wrongly_encoded,
)
from etcdpilot.model.advice import Advice, Command, Remedy
from etcdpilot.model.errors import SpecError
from etcdpilot.model.inputs import CLUSTER_FILE, PEM_FILE, SECRET, InputKind

STANDARD_INPUT = "-"  # as a `str`; a `Path` is always a file
Source = Path | str
HEAD, PIECE = 16, 1 << 18  # bytes: enough to know the encoding, and how many are read at once


class UnreadableFile(SpecError):
    """The operating system does not let us read a file."""

    def __init__(self, source: Source, error: OSError, remedy: Advice = "") -> None:
        self.error = error
        if isinstance(error, PermissionError):
            remedy = "Use a copy that this user can read, or run the command as root."
        why = f"{error.strerror or error}."
        super().__init__(f"{source} cannot be read.", why=why, remedy=remedy or "Check the path.")


class InputTooLarge(SpecError):
    def __init__(self, name: str, kind: InputKind) -> None:
        super().__init__(
            f"{name} is too large to be {kind.noun}.",
            why=f"It has more than {kind.largest_text}.",
            remedy="Check that it is the right file.",
        )


class NotATextFile(SpecError):
    def __init__(self, name: str, error: NotText) -> None:
        super().__init__(f"{name} is not a text file.", why=error.why, remedy=error.cure)


def read_bytes(source: Source, kind: InputKind) -> bytes:
    """SpecError if it cannot be read or is too large. Refused if other users can change a file of a
    kind that must be trusted."""
    with opened(source, kind) as file:
        data = file.read(kind.largest + 1)  # a device has no size, and no end
    if len(data) > kind.largest:
        raise InputTooLarge(name_of(source), kind)
    return data


@contextmanager
def opened(source: Source, kind: InputKind | None = None) -> Iterator[BinaryIO]:
    """An OSError in the block becomes UnreadableFile."""
    try:
        if source == STANDARD_INPUT:
            yield sys.stdin.buffer
            return
        require_path(str(source), f"The path of {kind.noun}" if kind else "A path")
        if kind and kind.trusted_as and not is_stream(Path(source)):
            from etcdpilot.files.permissions import require_trusted  # not part of the client

            require_trusted(Path(source), kind.trusted_as, there=True)
        with Path(source).open("rb") as file:
            yield file
    except OSError as error:
        is_hidden = kind and kind.hides_path and not is_plainly_path(Path(source))
        if kind and is_hidden and not os.path.lexists(source):
            remedy = "Check its path, which is not shown because it may be the secret itself."
            raise UnreadableFile(f"The file with {kind.noun}", error, remedy) from None
        raise UnreadableFile(name_of(source), error, _how_to_get(kind)) from error


def _how_to_get(kind: InputKind | None) -> Advice:
    if kind is not CLUSTER_FILE:
        return ""
    return Remedy(
        "Pass the path of your cluster file with -f, or create one:",
        Command("up"),
        Command("init HOST1 HOST2 HOST3 > cluster.yaml"),
    )


def read_text(source: Source, kind: InputKind = CLUSTER_FILE) -> str:
    """Without a byte-order mark, and with \\n as every line end."""
    return as_text(read_bytes(source, kind), name_of(source))


def read_lines(file: BinaryIO, source: Source, kind: InputKind) -> Iterator[tuple[int, str]]:
    """The lines of `read_line_blocks`, each with its number."""
    for first, lines in read_line_blocks(file, source, kind):
        yield from enumerate(lines, first)


def read_line_blocks(
    file: BinaryIO, source: Source, kind: InputKind
) -> Iterator[tuple[int, list[str]]]:
    """The lines of a file of any size in blocks, each with the number of its first line.

    `kind` limits each line. Files that were joined may have a byte-order mark each. If UTF-8 was
    cut off in the middle of a character, the last line ends before that character.
    """
    name, head = name_of(source), file.read(HEAD)
    number = 1
    try:
        encoding = encoding_of(head)[1]
        decoder = codecs.getincrementaldecoder(encoding)("surrogateescape")
        text = io.IncrementalNewlineDecoder(decoder, translate=True)
        begun: list[str] = []
        size = 0
        for piece in chain((head,), iter(partial(read_some, file), b""), (b"",)):
            is_final = not piece and encoding != "utf-8"
            ended, line_end, rest = text.decode(piece, final=is_final).rpartition("\n")
            if line_end:
                lines = _checked_lines("".join((*begun, ended)), number)
                yield number, lines
                begun, size, number = [], 0, number + len(lines)
            begun.append(rest)
            size += len(rest)
            if size > kind.largest:
                raise InputTooLarge(f"Line {number} of {source}", kind)
        if size:
            yield number, _checked_lines("".join(begun), number)
    except UnicodeDecodeError as error:
        raise NotATextFile(name, wrongly_encoded(number, error.encoding)) from None
    except NotText as error:
        raise NotATextFile(name, error) from None


def read_some(file: BinaryIO) -> bytes:
    """What a pipe has now, without waiting for more."""
    return cast(io.BufferedReader, file).read1(PIECE)


def _checked_lines(text: str, first: int) -> list[str]:
    if "\0" in text:
        raise binary()
    if not text.isascii() and (wrong := re.search("[\ud800-\udfff]", text)):
        raise wrongly_encoded(first + text.count("\n", 0, wrong.start()))
    return [line.removeprefix("\ufeff") + "\n" for line in text.split("\n")]


def as_text(saved: bytes, name: str) -> str:
    try:
        return text_of(saved)
    except NotText as error:
        raise NotATextFile(name, error) from None


def read_secret(source: Source) -> bytes:
    """A password or passphrase in UTF-8, without its line end. Random bytes stay as they are."""
    saved = read_bytes(source, SECRET)
    try:
        return secret_text(saved).encode()
    except NotText:
        return saved.rstrip(b"\r\n")


def read_password(source: Source) -> str:
    """etcd takes only text as a password."""
    saved = read_bytes(source, SECRET)
    try:
        return secret_text(saved)
    except NotText as error:
        raise NotATextFile(name_of(source), error) from None


def secret_text(saved: bytes) -> str:
    """One of 128 random secrets has a zero in its first two bytes, as UTF-16 has. Backups are
    encrypted with such bytes as they are, so only two characters of Latin-1 prove UTF-16 here."""
    text, (mark, encoding) = decoded(saved), encoding_of(saved)
    if encoding != "utf-8" and not mark and not re.match("[\x01-\xff]{2}", text):
        raise binary()
    return text.rstrip("\r\n")


def parse_json(text: str, kind: InputKind) -> Any:
    """ValueError with a sentence if it is not JSON, or is nested too deeply."""
    try:
        return _not_too_deep(json.loads(text), kind)
    except RecursionError:
        raise ValueError(kind.too_deep) from None
    except json.JSONDecodeError as error:
        cause = json_mistake(text, error.pos) or error.msg
        raise ValueError(f"Line {error.lineno}, column {error.colno}: {cause}.") from None


def json_mistake(text: str, at: int) -> str:
    """What people write, and JSON does not allow."""
    letter = text[at : at + 1]
    if not text.strip():
        return "the file is empty"
    if letter in ("/", "#"):
        return "JSON has no comments; remove it"
    if letter == "," and (bracket := text[at + 1 :].lstrip()[:1]) in ("}", "]"):
        return f"remove the comma before {bracket}"
    if letter == "`":
        return "remove the lines with backticks, which belong to Markdown"
    if letter == "'":
        return "JSON needs double quotes"
    return lookalike(letter)


def lookalike(letters: str) -> str:
    """Names the first character that a web page or a word processor has put in place of a plain
    one. Empty without any."""
    for pattern, what, plain in (
        ("[\u00a0\u2007\u202f]", "a no-break space", "a plain space"),
        ("[\u2018\u2019\u201c\u201d\u201e]", "a typographic quote", "a plain one"),
        ("[\u200b\u2060\ufeff]", "an invisible character", "nothing"),
    ):
        if found := re.search(pattern, letters):
            return f"there is {what} (U+{ord(found[0]):04X}); replace it with {plain}"
    return ""


def parse_toml(text: str, name: str, kind: InputKind) -> dict[str, Any]:
    """SpecError if it is not TOML, or is nested too deeply."""
    import tomllib

    try:
        # tomllib takes quadratic time and memory for a key with many dots.
        for part in re.split(r"[\n=,]", text):
            if len(re.findall(r"""[\w"'][ \t]*\.""", part)) > kind.deepest:
                raise ValueError(kind.too_deep)
        document: dict[str, Any] = _not_too_deep(tomllib.loads(text), kind)
    except RecursionError:
        why = kind.too_deep
    except ValueError as error:
        line = re.search(r"at line (\d+)", str(error))
        cause = lookalike(text.split("\n")[int(line[1]) - 1]) if line else ""
        why = f"{error}: {cause}." if cause else str(error)
    else:
        return document
    raise SpecError(f"{name} is not valid TOML.", why=why)


def _not_too_deep(document: Any, kind: InputKind) -> Any:
    level = [document]
    for _ in range(kind.deepest + 1):
        nested = [each for each in level if isinstance(each, dict | list)]
        if not nested:
            return document
        level = [
            inner for each in nested for inner in (each.values() if type(each) is dict else each)
        ]
    raise ValueError(kind.too_deep)


def name_of(source: Source) -> str:
    return "Standard input" if source == STANDARD_INPUT else str(source)


def folder_of(path: Path) -> Path:
    """The folder of a file, without `..` and links, so that every spelling of `path` gives the
    same. If the file itself is a link, it is the folder of the link."""
    return path.parent if is_stream(path) else Path(os.path.realpath(path.parent))


def is_stream(path: Path) -> bool:
    """Whether the path is a stream that the caller has opened, such as /dev/stdin or `<(…)` in a
    shell. Its permissions cannot be checked."""
    return str(path).startswith(("/dev/fd/", "/dev/std", "/proc/self/fd/"))


def digest_of(path: Path) -> str:
    with path.open("rb") as file:
        return hashlib.file_digest(file, "sha256").hexdigest()


# The one reader for users' files of certificates and keys: their clean content, or an error that
# names the file.


def read_pem(path: Path | str, *, is_key: bool = False) -> bytes:
    """Only the certificates, with the leaf first, or only the key."""
    return clean_pem(read_bytes(Path(path), PEM_FILE), str(path), is_key=is_key)


def clean_pem(data: bytes, source: str, *, is_key: bool = False) -> bytes:
    """The same for `data`, which was read from `source`."""
    try:
        return pem.private_key(data) if is_key else pem.certificates(data)
    except PemError as error:
        raise unusable(source, str(error), is_key=is_key) from None


def read_in_order(path: str) -> list[bytes]:
    """Each certificate of a file as clean PEM, in the order in which they were saved."""
    try:
        return [block.pem for block in pem.certificate_blocks(read_bytes(Path(path), PEM_FILE))]
    except PemError as error:
        raise unusable(path, str(error), is_key=False) from None


def unusable(source: str, why: str, *, is_key: bool) -> SpecError:
    what = "a private key" if is_key else "a certificate"
    return SpecError(f"{source} cannot be used as {what}.", why=why)
