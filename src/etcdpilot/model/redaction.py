"""Makes text from a host fit to be shown: one line, without secrets and control characters."""

import re
import shlex
from collections.abc import Iterator, Sequence

from etcdpilot.model.edits import SECRET
from etcdpilot.model.etcd.etcd_options import BY_NAME
from etcdpilot.model.sentences import clean
from etcdpilot.model.shell_traces import HIDDEN as HIDDEN
from etcdpilot.model.shell_traces import without_arguments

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
OTHER_FLAG = re.compile("f|v|p|rm|volume|publish|net(work)?|endpoints|(ca)?cert|key|config")
PLAIN_WORD = re.compile(r"[\w./:@${}&|;-]+")
OPERATORS = ("&&", "||", "|", ";", "&", "--")
# Arguments that are no secrets: paths, images, variables, short numbers, and usual subcommands.
PUBLIC_ARGUMENT = re.compile(
    r"\.?/.*|[\w.-]+(?::\d+)?/.*|\$.*|etcd(?:ctl|utl)?(?:[-:]v?[\d.]+)?|\d{1,3}|true|false|sh|bash"
    r"|run|start|stop|up|exec|compose|server|controller|agent|exit|endpoint|health|status|member"
    r"|list|get|put|user|role|add|passwd|auth|enable|CMD(?:-SHELL)?"
)
PORTS = re.compile(r"[\d.]+(?::[\d.]+)+(?:/\w+)?")
# All further arguments of these may be a password.
TAKE_SECRETS = ("echo", "printf", "add", "passwd", "put", "sshpass", "<<<")


def redacted(text: str) -> str:
    """Return one line. Only variables that are options of etcd keep their values."""

    def variable(assignment: re.Match[str]) -> str:
        name = assignment[1]
        option = name.removeprefix("ETCD_").lower().replace("_", "-")
        is_known = name.startswith("ETCD_") and is_public(option)
        return assignment[0] if is_known else f"{name}={HIDDEN}"

    line = " ".join(without_arguments(text[:LONGEST]).split())
    for secret in SECRETS:
        line = secret.sub(rf"\1{HIDDEN}", line)
    return clean(SECRET.sub(rf"\1{HIDDEN}", VARIABLE.sub(variable, line)))


def is_public(option: str) -> bool:
    """Tell whether this is an option of etcd whose value may be shown."""
    return option in BY_NAME and not SECRET_OPTION.search(option)


def redacted_command(words: Sequence[str]) -> tuple[str, ...]:
    """Return the words of a command line or a script, as far as they are known to be public."""
    shown: list[str] = []
    command: list[str] = []
    for word in script_words(words):
        command.append(word)
        if word in OPERATORS or word.endswith(";") or is_script_flag(word):
            shown += redacted_words(command)
            command = []
    return (*shown, *redacted_words(command))


def redacted_words(command: Sequence[str]) -> Iterator[str]:
    """Yield the words of one command. A flag that is not known is shown by its name only."""
    open_flag = ""  # the flag whose value the next word may be
    has_program = takes_secrets = False
    for word in command:
        flag, has_value, value = word.partition("=")
        if word in OPERATORS or is_script_flag(word):
            yield word
        elif takes_secrets:
            yield HIDDEN
        elif word.startswith("-") and re.fullmatch(r"-[\w.-]*", flag) and may_be_flag(flag):
            yield f"{flag}={redacted_value(flag, value)}" if has_value else flag
            open_flag = "" if has_value else flag
            continue
        elif open_flag and not VARIABLE.match(word):
            yield redacted_value(open_flag, word)
        elif VARIABLE.match(word):
            yield redacted(f"{flag}={shlex.quote(value)}")
        else:
            is_public_word = not has_program or PUBLIC_ARGUMENT.fullmatch(word) or "://" in word
            yield redacted(word) if is_public_word and is_plain(word) else HIDDEN
            has_program |= word not in ("exec", "env", "CMD", "CMD-SHELL")
        open_flag = ""
        takes_secrets |= word.rpartition("/")[2] in TAKE_SECRETS


def redacted_value(flag: str, value: str) -> str:
    """Return the value of a flag, if that is an option of etcd or is known to have no secret."""
    name = flag.lstrip("-")
    is_known = is_public(name) or OTHER_FLAG.fullmatch(name)
    may_be_password = name == "p" and not PORTS.fullmatch(value)
    return redacted(value) if is_known and not may_be_password else HIDDEN


def is_plain(word: str) -> bool:
    is_url = "://" in word and word.split() == [word]
    return bool(is_url or PLAIN_WORD.fullmatch(word)) and not word.startswith("-")


def is_script_flag(word: str) -> bool:
    """Tell whether a shell takes a script after this word, as after `-c` or `-euc`."""
    return bool(re.fullmatch(r"-[eluvx]*c[eluvx]*", word))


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
        if not is_script_flag(before):
            yield word
            continue
        try:
            yield from shlex.split(word)
        except ValueError:
            yield HIDDEN
