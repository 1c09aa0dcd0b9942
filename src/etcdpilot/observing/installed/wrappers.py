"""Follows a command through shells and scripts to the etcd or the container that it starts.

Nothing is run. The output of a command is unknown, and so is a variable that depends on a branch.
"""

import posixpath
import re
from collections.abc import Iterator, Sequence
from copy import replace
from itertools import pairwise

from etcdpilot.lint.shell_commands import ESCAPED, Scanner
from etcdpilot.model.state.installed import FileRole, MachineAccess
from etcdpilot.observing.installed.etcd_processes import NO_MEMBER, SHELL, is_etcd
from etcdpilot.observing.installed.launches import UNKNOWN, Launch
from etcdpilot.observing.installed.machine_files import absolute, start_file, text_or_nothing

MOST_SCRIPTS = 12  # for one manager's command; scripts may call each other without end
LONGEST = 1 << 16
ASSIGNMENT = re.compile(r"([A-Za-z_]\w*)(\+?)=(.*)", re.DOTALL)
# Programs that run the rest of their command: their options with a value, and their operands.
PREFIXES = {
    **dict.fromkeys(("nohup", "setsid", "time", "stdbuf", "numactl"), ("", 0)),
    **dict.fromkeys(("sudo", "runuser"), ("-u -g", 0)),
    **dict.fromkeys(("nice", "ionice"), ("-n -c", 0)),
    **dict.fromkeys(("taskset", "chrt", "flock"), ("", 1)),
    "exec": ("-a", 0),
    "env": ("-u", 0),
}
OPENING = ("if", "case", "for", "while", "until", "{")
CLOSING = ("fi", "esac", "done", "}")
KEYWORDS = (*OPENING, *CLOSING, "then", "do", "else", "elif", "!")
DECLARING = ("export", "readonly", "local", "declare")
SETTING_UP = ("", "cd", "set", ".", "source", "mkdir", "ulimit", "umask", *DECLARING)
OF_SHELL = re.compile(r"HOME|HOSTNAME|USER|LOGNAME|PATH|E?UID|RANDOM|BASH\w*|\w+_DIRECTORY")
REFERENCE = re.compile(
    r"\$(?:([A-Za-z_]\w*|[\d@*])|\{(\w+|[@*])(?:(:?[-=?])((?:[^{}]|\{\w+\})*))?\})"
)
REDIRECTIONS = re.compile(r"(?:(?:[ \t]|\\\n)*[\d&]?[<>]+&?[ \t]*[^\s;&|<>]+)*[ \t]*(&(?!&))?")


def unwrap(machine: MachineAccess, launch: Launch, binary: str = "") -> Launch | None:
    """Return the start of etcd behind this command, or None if its files show none.
    `binary`: a program that is known to be no script."""
    starts = list(ScriptWalk(machine, binary).starts(launch))
    if not starts:
        return None
    last = starts[-1]
    if last.runs_container:
        return last
    names = {name for each in starts for name in each.options}
    differing = (x for x in sorted(names) if len({each.options.get(x) for each in starts}) > 1)
    words = (*last.words, *(f"--{name}={UNKNOWN}" for name in differing))
    return replace(last, words=words, is_complete=all(each.is_complete for each in starts))


def without_prefixes(launch: Launch) -> Launch:
    words, environment, user = list(launch.words), dict(launch.environment), launch.user
    while words and (prefix := posixpath.basename(words[0])) in PREFIXES:
        with_value, operands = PREFIXES[prefix]
        del words[0]
        while words and (words[0].startswith("-") or ASSIGNMENT.match(words[0])):
            word = words.pop(0)
            value = words.pop(0) if words and word in with_value.split() else ""
            if assigned := ASSIGNMENT.match(word):
                environment[assigned[1]] = assigned[3]
            elif prefix == "env":
                environment = {x: y for x, y in environment.items() if word != "-i" and x != value}
            elif word == "-u":
                user = value
        del words[:operands]
        if prefix == "sudo":  # its policy decides which variables pass
            environment |= dict.fromkeys(launch.environment, UNKNOWN)
    return replace(launch, words=tuple(words), environment=environment, user=user)


def stays_with_etcd(arguments: Sequence[str]) -> bool:
    """Tell whether these arguments of an engine run a member in the foreground."""
    words = {posixpath.basename(each) for each in arguments}
    is_attached = "run" in words or ("start" in words and bool(words & {"-a", "--attach"}))
    is_other = words & {"etcdctl", "etcdutl", "gateway", "grpc-proxy", "-d", "--detach"}
    return is_attached and not is_other and any(is_etcd(re.split("[:@]", x)[0]) for x in words)


def has_hidden_flags(words: Sequence[str]) -> bool:
    """Tell whether an unknown word is anything but the value of a flag."""
    return any(
        UNKNOWN in word.partition("=")[0] and not re.fullmatch(r"-[\w-]+", before)
        for before, word in pairwise(words)
    )


class ScriptWalk:
    def __init__(self, machine: MachineAccess, binary: str) -> None:
        self.machine, self.binary = machine, binary
        self.scripts_left = MOST_SCRIPTS

    def starts(self, launch: Launch) -> Iterator[Launch]:
        launch = without_prefixes(launch)
        if not launch.words:
            return
        program, *arguments = launch.words
        if launch.runs_container:
            if stays_with_etcd(arguments):
                yield launch
        elif SHELL.fullmatch(posixpath.basename(program)):
            yield from self.of_shell(launch)
        elif first_line := self.interpreter(launch):
            if re.search(rf"[/ ]{SHELL.pattern}\b", first_line):
                yield from self.of_shell(replace(launch, words=("sh", *launch.words)))
        elif is_etcd(program) and NO_MEMBER.isdisjoint(arguments):
            yield replace(launch, is_complete=False) if has_hidden_flags(launch.words) else launch

    def interpreter(self, launch: Launch) -> str:
        """Return the first line of its program, if that is a script. Each look may take a round
        trip, so the tools that a script calls are passed over."""
        program = launch.words[0]
        is_tool = launch.wrapper and not re.search(r"etcd|\.sh$", program)
        if "/" not in program or program == self.binary or is_tool:
            return ""
        text = text_or_nothing(self.machine, absolute(launch.directory, program))
        return text.partition("\n")[0] if text.startswith("#!") else ""

    def of_shell(self, launch: Launch) -> Iterator[Launch]:
        shell, *words = launch.words
        letters = ""
        while words and words[0].startswith("-"):
            letters += "" if words[0].startswith("--") else words[0]
            del words[: 2 if words[0].endswith("o") else 1]
        self.scripts_left -= 1
        if not words or self.scripts_left < 0:
            return
        if "l" in letters:  # it reads the user's profile
            launch = replace(launch, is_complete=False)
        if "c" in letters:
            inner = replace(launch, words=tuple(words[1:]), wrapper=launch.wrapper or shell)
            yield from ShellState(self, inner).starts(words[0])
        else:
            inner = replace(
                launch, words=tuple(words), wrapper=absolute(launch.directory, words[0])
            )
            yield from ShellState(self, inner).of_file(inner.wrapper)


class ShellState:
    """Tracks the variables of one shell. The words of `launch` are its $0, $1 and so on."""

    def __init__(self, walk: ScriptWalk, launch: Launch) -> None:
        self.walk, self.launch = walk, launch
        self.variables = {**launch.environment, "PWD": launch.directory}
        self.exported = set(launch.environment)
        self.exports_all = False
        self.before_blocks: list[dict[str, str]] = []  # the variables before each open block
        self.tested: set[str] = set()  # words of conditions, such as the path in `[ -f PATH ]`

    def of_file(self, path: str) -> Iterator[Launch]:
        self.walk.scripts_left -= 1
        try:
            if UNKNOWN in path or "*" in path or self.walk.scripts_left < 0:
                raise OSError("it is not known which file is meant")
            file = start_file(self.walk.machine, path, FileRole.SHELL)
        except FileNotFoundError:
            return
        except OSError:
            self.lose_track()
            return
        if file not in self.launch.files:
            self.launch = replace(self.launch, files=(*self.launch.files, file))
        yield from self.starts(file.text)

    def starts(self, text: str) -> Iterator[Launch]:
        end, previous = 0, ""
        for command in Scanner(text, 0, len(text)).commands():
            gap, end = text[end : command.words[0].start], command.words[-1].end
            written = [text[word.start : word.end] for word in command.words]
            if text.startswith("=(", end - 1):  # an array
                written[-1] += UNKNOWN
            if ";;" in gap:
                self.enter("else")
            while written and written[0] in KEYWORDS:
                keyword = written.pop(0)
                self.enter(keyword)
                if keyword == "for":
                    written = ["read", *written[:1]]
            before = dict(self.variables)
            is_conditional = "||" in gap or ("&&" in gap and previous not in SETTING_UP)
            self.before_blocks.append(before)
            yield from self.run(written, REDIRECTIONS.match(text, end))
            del self.before_blocks[-1:]
            if is_conditional:
                self.forget_changes(before)
            previous = next((x for x in written if not ASSIGNMENT.match(x)), "")

    def enter(self, keyword: str) -> None:
        if keyword in OPENING:
            self.before_blocks.append(dict(self.variables))
        elif self.before_blocks and keyword in CLOSING:
            self.forget_changes(self.before_blocks.pop())
        elif self.before_blocks and keyword in ("else", "elif"):
            self.before_blocks[-1] |= self.forget_changes(self.before_blocks[-1])

    def forget_changes(self, before: dict[str, str]) -> dict[str, str]:
        changed = {name: UNKNOWN for name, _ in before.items() ^ self.variables.items()}
        self.variables |= changed
        return changed

    def lose_track(self) -> None:
        """Note code that cannot be read. It may set any variable."""
        self.launch = replace(self.launch, is_complete=False)

    def run(self, written: list[str], ending: re.Match[str] | None) -> Iterator[Launch]:
        count = next((n for n, x in enumerate(written) if not ASSIGNMENT.match(x)), len(written))
        words = [field for each in written[count:] for field in self.fields(each)]
        match words:
            case []:
                self.declare(written[:count], exports=False)
            case [verb, *_] if verb in DECLARING:
                self.declare(written[count + 1 :], exports=verb == "export" or "-x" in words)
            case ["." | "source", path, *_]:
                yield from self.source(path)
            case ["[" | "[[" | "test", *operands]:
                self.tested.update(operands)
            case ["cd" | "pushd", *operands]:
                place = self.anchored(operands[-1] if operands else UNKNOWN)
                self.variables["PWD"] = absolute(self.variables["PWD"], place)
            case ["set" | "shift", *_]:
                self.configure(words)
            case ["unset", *names]:
                kept = self.variables.keys() - names | {"PWD"}
                self.variables = {x: value for x, value in self.variables.items() if x in kept}
            case ["read", *names]:
                self.variables |= dict.fromkeys(names, UNKNOWN)
            case ["eval", *_]:
                self.lose_track()
            case ["exec"]:
                self.launch = replace(self.launch, output=self.output(ending))
            case _:
                yield from self.walk.starts(self.command(words, written[:count], ending))

    def source(self, path: str) -> Iterator[Launch]:
        before = dict(self.variables)
        yield from self.of_file(absolute(self.variables["PWD"], self.anchored(path)))
        if path in self.tested:  # the condition was that the file exists
            for each in self.before_blocks:
                each.update(self.variables.items() - before.items())

    def configure(self, words: list[str]) -> None:
        if words[0] == "shift" or "--" in words:
            self.launch = replace(self.launch, words=(*self.launch.words[:1], *UNKNOWN * 9))
            return
        for sign in re.findall(r"([-+])(?:\w*a|\w*o allexport)", " ".join(words)):
            self.exports_all = sign == "-"

    def anchored(self, path: str) -> str:
        """Keep `..` from cancelling an unknown part."""
        return UNKNOWN if UNKNOWN in posixpath.join(self.variables["PWD"], path) else path

    def command(self, words: list[str], own: list[str], ending: re.Match[str] | None) -> Launch:
        inherited = {x: value for x, value in self.variables.items() if x in self.exported}
        return replace(
            self.launch,
            words=tuple(words),
            environment=inherited | dict(self.expand(each).partition("=")[::2] for each in own),
            directory=self.variables["PWD"],
            output=self.output(ending),
            is_in_background=self.launch.is_in_background or bool(ending and ending[1]),
        )

    def output(self, ending: re.Match[str] | None) -> str:
        """Return the file that these redirections give to stderr."""
        stdout = stderr = self.launch.output
        for stream, target in re.findall(
            r"([\d&]?)>+\s*(&?[^\s&<>]+)", ending[0] if ending else ""
        ):
            path = stdout if target.startswith("&") else self.expand(target)
            stdout = stdout if stream == "2" else path
            stderr = path if stream in ("2", "&") else stderr
        return stderr

    def declare(self, written: list[str], *, exports: bool) -> None:
        for word in written:
            name = self.expand(word)
            if assigned := ASSIGNMENT.match(name):
                name, appends, value = assigned.groups()
                self.variables[name] = (self.variables.get(name, "") if appends else "") + value
            elif UNKNOWN in name:  # as in `export $(cat FILE)`
                self.lose_track()
            if exports or self.exports_all:
                self.exported.add(name)

    def fields(self, written: str) -> list[str]:
        if written in ('"$@"', '"${@}"'):
            return list(self.launch.words[1:])
        fields = self.expand(written, splits=True).split("\0")
        return [each for each in fields if each] or ([""] if written[:1] in "'\"" else [])

    def expand(self, written: str, *, splits: bool = False) -> str:
        """Remove quotes, and replace variables. With `splits`, NUL separates the words."""
        text, quote, at = "", "", 0
        while at < len(written):
            letter, length = written[at], 1
            if letter == quote or (letter in "'\"" and not quote):
                quote = "" if quote else letter
            elif quote == "'":
                text += letter
            elif letter == "\\":
                pair, length = written[at : at + 2], 2
                text += ESCAPED.sub(r"\1", pair) if quote else pair[1:].strip("\n")
            elif len(text) < LONGEST and (reference := REFERENCE.match(written, at)):
                value, length = self.value(reference), len(reference[0])
                text += re.sub(r"\s", "\0", value) if splits and not quote else value
            elif letter in "$`":
                return text + UNKNOWN
            else:
                text += UNKNOWN if letter == "~" and text[-1:] in ("", "=") else letter
            at += length
        return text

    def value(self, reference: re.Match[str]) -> str:
        name, operator = reference[1] or reference[2], reference[3] or ""
        positional = {str(number): word for number, word in enumerate(self.launch.words)}
        positional |= dict.fromkeys("@*", " ".join(self.launch.words[1:]))
        value = positional.get(name, self.variables.get(name))
        if value is None and (OF_SHELL.fullmatch(name) or not self.launch.is_complete):
            return UNKNOWN
        if operator and (value is None or (not value and ":" in operator)):
            value = UNKNOWN if "?" in operator else self.expand(reference[4])
            if "=" in operator:
                self.variables[name] = value
        return value or ""
