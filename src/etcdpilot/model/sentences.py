"""Names and texts of other programs in sentences."""

from collections.abc import Iterable


def clean(text: str) -> str:
    """Remove control characters, which could change the terminal."""
    if text.replace("\n", "").isprintable():
        return text
    return "".join(
        character if character.isprintable() or character in "\n\t" else "?" for character in text
    )


def printable(raw: bytes) -> str:
    """Bytes as text. Escapes what is not printable, so that values cannot control the terminal."""
    decoded = raw.decode("utf-8", "backslashreplace")
    if decoded.isprintable():
        return decoded
    return "".join(
        each if each.isprintable() else each.encode("unicode_escape").decode() for each in decoded
    )


def listed(names: Iterable[str]) -> str:
    """`a`, `a and b`, `a, b and c`."""
    words = list(names)
    if len(words) < 2:
        return "".join(words)
    return f"{', '.join(words[:-1])} and {words[-1]}"


def quoted(name: str) -> str:
    """A name that others have chosen, such as that of a user of etcd. It is in quotes unless it is
    one plain word, so that it cannot look like advice or a command in our messages."""
    is_plain = name != "" and name.isprintable() and " " not in name
    return name if is_plain else repr(name if len(name) <= 100 else f"{name[:97]}...")


def text_or_none(raw: bytes) -> str | None:
    try:
        return raw.decode()
    except UnicodeDecodeError:
        return None
