"""Edits as values: what a `Remedy` asks to change, besides the commands to run.

    Remedy("Take the change back.", SpecEdit("tls.mode", "off"))   the edit words itself
    Remedy("Write `mode: off` again.", edits=[edit])               the text says it already

An edit is a guess unless evidence determines it. Only a person may accept a guess.
"""

__lazy_modules__ = ["etcdpilot.model.shell_traces"]

import re
from collections.abc import Iterator, Sequence
from typing import Any, Protocol

from msgspec import Struct

from etcdpilot.model.advice import INDENT, Act, Command, Remedy
from etcdpilot.model.json_values import Tagged
from etcdpilot.model.shell_traces import without_inputs

# Any variable of another program may be a secret, if it shares a line with an option of etcd.
VARIABLE = re.compile(
    r"""((?:^|(?<=[\s"',;])|(?<=nvironment=))(?!ETCD_)[A-Z][A-Z0-9_]*=|\w+_proxy=)"""
    r"""("[^"]*"|'[^']*'|[^\s"',]+)"""
)
SECRET_NAME = re.compile("SECRET|TOKEN|PASS|KEY|CREDENTIAL")
SECRET = re.compile(
    r"""(?i)(password["']?[=:, ]+|ETCDCTL_USER["']?(?:=|: +)[^:…]*:|"""
    r"""\buser["', ]+(?:add|passwd)["', ]+[^: ]*:|"""
    r"""(?:etcdctl|curl)\b.*?(?:--user|-u)[="', ]+[^: ]*:)("[^"]*"|'[^']*'|\S+)"""
)


class SpecEdit(Struct, frozen=True):
    """Sets a key of the cluster file, such as `etcd.version`. The value None removes it.

    With a `member`, the key is one of its entry, and the empty key stands for the whole entry.
    """

    key: str
    value: str | int | bool | None
    member: str = ""
    is_guess: bool = False

    @property
    def wording(self) -> Remedy:
        subject = " of ".join(filter(None, (self.key and f"`{self.key}`", self.member)))
        if self.value is None:
            return Remedy(f"Remove {subject} from the cluster file.")
        value = str(self.value).lower() if isinstance(self.value, bool) else self.value
        urls = ", also in its URLs" if self.member and self.key == "host" else ""
        return Remedy(f"In the cluster file, set {subject} to `{value}`{urls}.")

    @property
    def document(self) -> dict[str, Any]:
        member = self.member or None
        return {"kind": "cluster-file", "key": self.key, "value": self.value, "member": member}


class Placed(Protocol):
    @property
    def host(self) -> str: ...

    @property
    def where(self) -> str: ...


class EditTarget(Struct, frozen=True):
    """Names a member that somebody else has installed."""

    name: str
    host: str  # empty for this machine
    where: str  # its unit, or the file that has its options

    def is_for(self, member: Placed) -> bool:
        return (member.host, member.where) == (self.host, self.where)

    @property
    def on_host(self) -> str:
        return f" on {self.host}" if self.host else ""

    @property
    def document(self) -> dict[str, Any]:
        return {"member": self.name, "host": self.host or None}


class Hunk(Struct, frozen=True):
    """Replaces lines, or words. `start` counts those before them."""

    start: int
    old: tuple[str, ...]
    new: tuple[str, ...]

    @property
    def end(self) -> int:
        return self.start + len(self.old)


def hunks_between(old: Sequence[str], new: Sequence[str]) -> Iterator[Hunk]:
    from difflib import SequenceMatcher

    matcher = SequenceMatcher(a=old, b=new, autojunk=False)
    for kind, start, end, new_start, new_end in matcher.get_opcodes():
        if kind != "equal":
            yield Hunk(start, tuple(old[start:end]), tuple(new[new_start:new_end]))


class FileEdit(Tagged, frozen=True):
    """Changes a text file of a member. `before` is None if the file is new.

    The texts may hold secrets, so only the changed lines are shown.
    """

    target: EditTarget
    path: str
    before: str | None
    after: str
    is_guess: bool = False

    def __repr__(self) -> str:
        return f"FileEdit({self.target!r}, {self.path!r})"

    @property
    def is_of_file(self) -> bool:
        """Otherwise its text describes a container that has no Compose file."""
        return not self.path.startswith("container ")

    def hunks(self) -> Iterator[Hunk]:
        return hunks_between(split_lines(self.before or ""), split_lines(self.after))

    @property
    def wording(self) -> Remedy:
        place = f"{self.path}{self.target.on_host}"
        if self.before is None:
            content = (INDENT + shown_line(line) for line in split_lines(self.after))
            return Remedy(f"Create {place}:", *content)
        lines = []
        for hunk in self.hunks():
            lines.append(
                f"In {place}, line {hunk.start + 1}:" if self.is_of_file else f"In {place}:"
            )
            lines += [f"{INDENT}- {shown_line(line)}" for line in hunk.old]
            lines += [f"{INDENT}+ {shown_line(line)}" for line in hunk.new]
        return Remedy(*lines)

    @property
    def document(self) -> dict[str, Any]:
        changes = [
            {
                "line": hunk.start + 1,
                "old": [shown_line(line) for line in hunk.old],
                "new": [shown_line(line) for line in hunk.new],
            }
            for hunk in self.hunks()
        ]
        kind = "file" if self.is_of_file else "container"
        return {"kind": kind, **self.target.document, "path": self.path, "changes": changes}


class CertificateEdit(FileEdit, frozen=True):
    """Renews a certificate. etcd reads a leaf for each connection, but its CAs only at its start.

    It implies no restart.
    """

    is_authority: bool = False

    @property
    def wording(self) -> Remedy:
        place = f"{self.path}{self.target.on_host}"
        return Remedy(f"Sign the CA in {place} again." if self.is_authority else f"Renew {place}.")


def split_lines(text: str) -> tuple[str, ...]:
    """Split at line feeds only, as editors number lines. The lines keep their ends."""
    return tuple(re.findall(r"[^\n]*\n|[^\n]+", text))


def shown_line(line: str) -> str:
    """Hide passwords, and the values of other variables beside those of etcd."""
    line = line.rstrip("\r\n")

    def hidden(assignment: re.Match[str]) -> str:
        name, value = assignment.groups()
        is_beside_etcd = re.search(r"ETCD_|\betcd\b|--\w", line.replace(assignment[0], ""))
        is_peer = re.fullmatch(r"https?://[\w.:\[\]-]+:\d+", value)  # NAME=URL of `initial-cluster`
        is_secret = SECRET_NAME.search(name) or (is_beside_etcd and not is_peer)
        return f"{name}…" if is_secret else assignment[0]

    return SECRET.sub(r"\1…", VARIABLE.sub(hidden, without_inputs(line)))


class AccessEdit(Tagged, frozen=True):
    """Changes the owner or the mode of a path, in the words of chown and chmod."""

    target: EditTarget
    path: str
    owner: str = ""
    mode: str = ""
    is_recursive: bool = False
    creates: bool = False  # it is a directory that is missing
    is_guess: bool = False

    @property
    def commands(self) -> Iterator[Command]:
        options = ["-R"] if self.is_recursive else []
        if self.creates:
            yield Command.shell("mkdir -p {}", self.path)
        if self.owner:
            yield Command.shell("chown {} {} {}", options, self.owner, self.path)
        if self.mode:
            yield Command.shell("chmod {} {} {}", options, self.mode, self.path)

    @property
    def wording(self) -> Remedy:
        return Remedy(f"Run as root{self.target.on_host}:", *self.commands)

    @property
    def document(self) -> dict[str, Any]:
        access = {"path": self.path, "owner": self.owner or None, "mode": self.mode or None}
        return {"kind": "access", **self.target.document, **access}


class ServiceEdit(Tagged, frozen=True):
    """Starts the unit of a member with its present files. Every other edit implies this one."""

    target: EditTarget
    unit: str
    unmasks: bool = False
    is_guess: bool = False

    @property
    def wording(self) -> Remedy:
        return Remedy(
            f"Start it again{self.target.on_host}:",
            Command.shell("systemctl unmask {}", self.unit) if self.unmasks else None,
            Command.shell("systemctl daemon-reload"),
            Command.shell("systemctl restart --no-block {}", self.unit).doing(
                Act.RESTART, on=[self.target.name]
            ),
        )

    @property
    def document(self) -> dict[str, Any]:
        return {"kind": "service", **self.target.document, "unit": self.unit}


class Rejoin(Tagged, frozen=True):
    """Sets the data of a member aside, and lets it join the others as an empty member."""

    target: EditTarget
    is_guess: bool = False  # its data may have writes that the others lack

    @property
    def wording(self) -> Remedy:
        return Remedy(f"Set the data of {self.target.name} aside, and let it rejoin.")

    @property
    def document(self) -> dict[str, Any]:
        return {"kind": "rejoin", **self.target.document}


class BinaryEdit(Tagged, frozen=True):
    """Installs etcd in the place of a binary that is missing or cannot run."""

    target: EditTarget
    path: str
    release: str  # as far as it is known: 3.5.21, 3.5, or empty
    folder: str = ""  # of `--etcd-dir`
    is_guess: bool = False

    @property
    def wording(self) -> Remedy:
        program = f"etcd {self.release}".strip()
        return Remedy(f"Install {program} as {self.path}{self.target.on_host}.")

    @property
    def document(self) -> dict[str, Any]:
        return {"kind": "binary", **self.target.document, "path": self.path}


class SwapEdit(Tagged, frozen=True):
    """Exchanges two files, which keep their owners and modes."""

    target: EditTarget
    paths: tuple[str, ...]
    is_guess: bool = False

    @property
    def wording(self) -> Remedy:
        return Remedy(f"Swap {' and '.join(self.paths)}{self.target.on_host}.")

    @property
    def document(self) -> dict[str, Any]:
        return {"kind": "swap", **self.target.document, "paths": list(self.paths)}


class SetAside(Tagged, frozen=True):
    """Renames data that etcd builds again, such as a database whose WAL has every write."""

    target: EditTarget
    paths: tuple[str, ...]
    is_guess: bool = False

    @property
    def wording(self) -> Remedy:
        return Remedy(
            f"Set {' and '.join(self.paths)} aside{self.target.on_host}. No write is lost."
        )

    @property
    def document(self) -> dict[str, Any]:
        return {"kind": "aside", **self.target.document, "paths": list(self.paths)}


class KubeadmEdit(Tagged, frozen=True):
    """Lets kubeadm renew certificates on a member's node, and then starts its control plane.

    It implies no restart of etcd.
    """

    target: EditTarget
    directory: str = ""  # of the certificates
    renews: tuple[str, ...] = ()  # as kubeadm names them
    restarts: bool = False  # the control plane, which reads some of its files only at its start
    is_guess: bool = False

    @property
    def wording(self) -> Remedy:
        there = self.target.on_host
        return Remedy(
            f"Let kubeadm renew {', '.join(self.renews)}{there}." if self.renews else None,
            f"Restart the control plane{there}." if self.restarts else None,
            None if self.renews or self.restarts else f"Start the control plane{there}.",
        )

    @property
    def document(self) -> dict[str, Any]:
        return {"kind": "kubeadm", **self.target.document, "renews": list(self.renews)}


MemberEdit = (
    FileEdit
    | CertificateEdit
    | AccessEdit
    | ServiceEdit
    | Rejoin
    | BinaryEdit
    | SwapEdit
    | SetAside
    | KubeadmEdit
)
