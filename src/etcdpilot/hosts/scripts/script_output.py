"""Parses what scripts print with `say`: pairs of a word and a value, each ended by a NUL."""

from collections import defaultdict
from collections.abc import Iterable

END = b"end\0yes\0"
# For these programs, the exit code 1 or no output is an answer, such as "no such file". So a script
# that begins with this fails if one is killed, also in a pipeline. 141 is only a closed pipe. What
# the program prints is kept, but not the shell's own notice of its end, such as "Killed".
UNLESS_KILLED = r"""
trap 'echo "a program was killed" >&2; exit 1' USR1
has_failed() { [ "$1" -le 128 ] || [ "$1" = 141 ] || kill -USR1 $$; return "$1"; }
without_notice() { { (exec "$@" 2>&6 6>&-); set -- $?; } 6>&2 2>/dev/null; return "$1"; }
for watched in base64 find grep head readlink sed stat tail; do
    eval "$watched() { without_notice $watched \"\$@\" || has_failed \$?; }"
done
"""


class Answers(defaultdict[str, list[str]]):
    """Holds all values by their word."""

    def __init__(self, pairs: Iterable[tuple[str, str]] = ()) -> None:
        super().__init__(list)
        for word, value in pairs:
            self[word].append(value)

    def first(self, word: str) -> str:
        return self[word][0] if self[word] else ""


def pairs_in(printed: bytes, errors: str = "surrogateescape") -> list[tuple[str, str]]:
    tokens = printed.decode(errors=errors).split("\0")
    return list(zip(tokens[::2], tokens[1::2], strict=False))


def answers(printed: bytes) -> Answers:
    return Answers(pairs_in(printed, "replace"))


def complete_answers(printed: bytes) -> Answers:
    """Raise ValueError unless the script has got to `say end yes`. Only then does a word that is
    missing mean anything."""
    if not printed.endswith(END):
        raise ValueError("the answer of its host was cut short")
    return answers(printed)
