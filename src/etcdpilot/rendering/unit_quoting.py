"""Quotes words and paths for systemd's unit files: systemd.syntax(7), systemd.service(5).

`%` begins a specifier everywhere, `$` a variable in all words of a command but the first, and a
backslash at the end of a line joins it with the next one.
"""

import re

PLAIN = re.compile(r"[A-Za-z0-9_@+=:,./\[\]-]+")
CONTROL = re.compile(r"[\x00-\x1f\x7f]")
GLOB = re.compile(r"([*?\[\]\\])")


def command_word(word: str, *, first: bool = False) -> str:
    """One word of an ExecStart= line; `first` is the program, in which systemd expands no
    variables."""
    text = word.replace("%", "%%") if first else word.replace("%", "%%").replace("$", "$$")
    return quoted(text)


def optional_path(path: str) -> str:
    """A path in a setting that takes a list of them, such as ReadWritePaths=; The dash allows a
    missing path."""
    return quoted("-" + without_control(path).replace("%", "%%"))


def bare_path(path: str) -> str:
    """A path in a setting that takes the rest of the line as it is, such as WorkingDirectory=."""
    return bare(path).replace("%", "%%")


def glob_path(path: str) -> str:
    """The path of EnvironmentFile=, which is a pattern."""
    return GLOB.sub(r"\\\1", bare(path)).replace("%", "%%")


def text(value: str) -> str:
    """A description: free text of one line."""
    return bare(" ".join(value.split())).replace("%", "%%")


def quoted(word: str) -> str:
    if PLAIN.fullmatch(word):
        return word
    escaped = word.replace("\\", "\\\\").replace('"', '\\"')
    return '"' + CONTROL.sub(lambda found: f"\\x{ord(found[0]):02x}", escaped) + '"'


def bare(value: str) -> str:
    """The value without quotes. Raises ValueError if systemd would change it."""
    if value != value.strip() or value.endswith("\\"):
        raise ValueError(
            f"{value!r} begins or ends with a character that is not allowed there in a unit file"
        )
    return without_control(value)


def without_control(value: str) -> str:
    if CONTROL.search(value):
        raise ValueError(
            f"{value!r} contains a control character, which is not allowed in a unit file or a crontab"
        )
    return value
