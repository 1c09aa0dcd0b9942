"""Makes text from a host fit to be shown: one line, without secrets and control characters."""

import re
import shlex
from collections.abc import Iterator, Sequence

from etcdpilot.model.edits import SECRET
from etcdpilot.model.etcd.etcd_options import BY_NAME
from etcdpilot.model.sentences import clean

HIDDEN = "…"
LONGEST = 2000  # characters of a line that are read
SECRET_WORD = (
    r"(?:passw(?:or)?d|passphrase|secret|token|credentials?|(?:api|access|private)[-_]?key)"
)
VALUE = r"""(?:"(?:[^"\\]|\\.)*"?|'[^']*'?|\S+)"""
# As in "Failed to determine user credentials: No such process".
ERROR = r"(?:no such|permission denied|not found|invalid|cannot|failed to|unable to)\b"
# Each keeps its first group, and hides the rest.
SECRETS = tuple(
    re.compile(pattern)
    for pattern in (
        r"(-----BEGIN [A-Z ]*KEY-----).*",
        r"(://[^/\s:@]*:)\S+(?=@)",
        r"(://[^/\s]+/(?:\S{0,100}/)?)[0-9a-f]{32}\b",  # a token of the discovery service
        rf"""(?i)({SECRET_WORD}\\?["']? ?[=:] ?)(?!\s?{ERROR}){VALUE}""",
        rf"(?i)(--[\w-]{{0,40}}{SECRET_WORD} +){VALUE}",
        r"(?i)(\bBearer |Authorization: \w+ )\S+",
        r"()\b(?:K10[0-9a-f]{8,}::\S+|eyJ[\w-]{8,}\.[\w.-]+)",  # a token of k3s, and a JWT
        r"()(?<![\w+/])(?=[\w+/]*\d)(?=[\w+/]*[A-Z])(?:[A-Za-z0-9+]{16}[A-Za-z0-9+/]{44,}=*)",
        r'(\bvalue:)"(?:[^"\\]|\\.)*"?',  # of a request
    )
)
VARIABLE = re.compile(rf"\b([A-Z][A-Z0-9_]+|\w+_proxy)={VALUE}")
SECRET_OPTION = re.compile(r"password|token$|^discovery$|^discovery-user$")
# Flags of shells, engines and etcdctl, whose values are no secrets.
OTHER_FLAG = re.compile("e?c|f|v|p|rm|volume|publish|net(work)?|endpoints|(ca)?cert|key|config")
PLAIN_WORD = re.compile(r"[\w./:@${}&|;-]+")


def redacted(text: str) -> str:
    """Return one line. Only variables that are options of etcd keep their values."""

    def variable(assignment: re.Match[str]) -> str:
        name = assignment[1]
        option = name.removeprefix("ETCD_").lower().replace("_", "-")
        is_known = name.startswith("ETCD_") and is_public(option)
        return assignment[0] if is_known else f"{name}={HIDDEN}"

    line = " ".join(text[:LONGEST].split())
    for secret in SECRETS:
        line = secret.sub(rf"\1{HIDDEN}", line)
    return clean(SECRET.sub(rf"\1{HIDDEN}", VARIABLE.sub(variable, line)))


def is_public(option: str) -> bool:
    """Tell whether this is an option of etcd whose value may be shown."""
    return option in BY_NAME and not SECRET_OPTION.search(option)


def redacted_command(words: Sequence[str]) -> tuple[str, ...]:
    """Return the words of a command line. A flag that is not known is shown by its name only."""
    shown: list[str] = []
    may_show = True  # the next word, which may be the value of a flag
    for word in script_words(words):
        flag, has_value, value = word.partition("=")
        name = flag.lstrip("-")
        if word.startswith("-") and re.fullmatch(r"[\w.-]*", name) and may_be_flag(flag):
            is_known = is_public(name) or bool(OTHER_FLAG.fullmatch(name))
            own = redacted(value) if is_known else HIDDEN
            shown.append(f"{flag}={own}" if has_value else flag)
            may_show = is_known or bool(has_value)
            continue
        is_plain = PLAIN_WORD.fullmatch(word) or "://" in word or VARIABLE.match(word)
        if VARIABLE.match(word):
            word = f"{flag}={shlex.quote(value)}"
        shown.append(redacted(word) if may_show and is_plain and word[:1] != "-" else HIDDEN)
        may_show = True
    return tuple(shown)


def may_be_flag(flag: str) -> bool:
    """Tell a flag from a short one with its value attached, such as `-uroot`."""
    name = flag.lstrip("-")
    return (
        flag.startswith("--")
        or len(name) < 2
        or bool(OTHER_FLAG.fullmatch(name))
        or name in BY_NAME
    )


def script_words(words: Sequence[str]) -> Iterator[str]:
    """Yield the words, and those of a script after `sh -c` one by one."""
    for before, word in zip(("", *words), words, strict=False):
        if before not in ("-c", "-ec"):
            yield word
            continue
        try:
            yield from shlex.split(word)
        except ValueError:
            yield HIDDEN
