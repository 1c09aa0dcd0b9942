"""Rules about other commands around etcd: starting the service, downloads, and the v2 API."""

import posixpath
import re
from collections.abc import Iterator
from itertools import groupby, pairwise

from etcdpilot.lint.checked_releases import Releases, failing, named
from etcdpilot.lint.etcd_starts import ShellCommand, Texts
from etcdpilot.lint.fragments import FragmentKind
from etcdpilot.lint.texts import Document, Edit, LintFinding, Place
from etcdpilot.model.advice import Advice, Command
from etcdpilot.model.etcd.releases import choices, flaws_of, recommended, warnings_when_building
from etcdpilot.model.etcd.versions import Version
from etcdpilot.model.findings import Severity

NUMBERS = r"(3\.[0-9]{1,4}\.[0-9]{1,4})"
DOWNLOAD = re.compile(rf"releases/download/v{NUMBERS}|\bETCD_(?:VERSION|VER)=v?{NUMBERS}")
ARCHIVE = re.compile(rf"\betcd-v{NUMBERS}")


def shell_findings(texts: Texts, releases: Releases) -> Iterator[LintFinding]:
    notifies = any((kind := unit.find("Type")) and kind.value == "notify" for unit in texts.units)
    waits = notifies and any(len(start.peers) > 1 for start in texts.starts)
    for before, command in pairwise((None, *texts.commands)):
        assert command is not None
        if waits:
            yield from waiting_starts(command)
        if before is not None:
            yield from lost_flags(before, command)
        yield from old_api_by_http(command, releases)
        yield from missing_space(command)
    in_scripts = (each for each in texts.commands if each.fragment.kind is FragmentKind.SHELL)
    for document, own in groupby(in_scripts, lambda each: each.fragment.document):
        yield from downloads(document)
        yield from copied_keys(list(own))


def lost_flags(before: ShellCommand, command: ShellCommand) -> Iterator[LintFinding]:
    """A line that begins with a flag, behind a command of etcd that lacks its backslash."""
    flag, last = command.words[0], before.words[-1]
    is_next = before.fragment is command.fragment and before.program.startswith(("etcd", "--"))
    if is_next and re.match(r"--[a-z]", flag.text) and not command.fragment.document.has_branches:
        between = command.fragment.place(last.end, flag.start)
        is_plain = between.text.strip(" \t") == "\n" and bool(last.text.strip())
        yield LintFinding(
            "LINT-008",
            command.place(flag),
            flag.text.partition("=")[0],
            "is not part of the command, because the line before it does not end with a backslash",
            "The command runs without the option.",
            "End the line before it with a backslash, with nothing behind it.",
            edits=(Edit(command.fragment.place(last.end, last.end), " \\"),) if is_plain else (),
        )


def waiting_starts(command: ShellCommand) -> Iterator[LintFinding]:
    """With Type=notify, the first member is only ready when a majority runs."""
    words = [word.text for word in command.words]
    starts = "start" in words or ("enable" in words and "--now" in words)
    if command.program != "systemctl" or not starts or "--no-block" in words:
        return
    service = words[-1].removesuffix(".service")
    if not service.startswith("etcd"):
        return
    word = command.words[0]
    yield LintFinding(
        "LINT-009",
        command.fragment.place(word.start, command.words[-1].end),
        "systemctl start",
        "waits on the first host until a quorum of the members runs",
        "If you start the hosts of a new cluster one after the other, the command on the first host fails after 90 "
        "seconds. With TimeoutStartSec=0 it hangs.",
        "Start all members at the same time, or add --no-block.",
        edits=(Edit(command.place(word).behind, " --no-block"),),
        severity=Severity.WARNING,
    )


def old_api_by_http(command: ShellCommand, releases: Releases) -> Iterator[LintFinding]:
    """`curl …/v2/keys`: most often to create a token for discovery."""
    if command.program not in ("curl", "wget"):
        return
    word = next(
        (each for each in command.words if re.search(r"/v2/(?:keys|members|stats)", each.text)),
        None,
    )
    public = next((each for each in command.words if "discovery.etcd.io/new" in each.text), None)
    if public:
        yield LintFinding(
            "LINT-007",
            command.place(public),
            command.program,
            "uses the public discovery service, which is deprecated",
            "It was unavailable several times, and etcd 3.7 does not support such tokens any more.",
            "List the members with initial-cluster, or run a service of your own: "
            + Command("discovery serve"),
            severity=Severity.WARNING,
        )
    if word is None:
        return
    bad = failing(releases, lambda release: release.line < (3, 6))
    remedy: Advice = "Use etcdctl, or the HTTP API below /v3/."
    if "/discovery/" in word.text:
        remedy = "Create the token with: " + Command("discovery new")
    yield LintFinding(
        "LINT-007",
        command.place(word),
        command.program,
        "uses the old v2 API",
        "etcd 3.4 and 3.5 answer with 404 unless they were started with --enable-v2. etcd 3.6 has removed it.",
        remedy,
        "" if len(releases) > 1 else named(bad, releases),
    )


def missing_space(command: ShellCommand) -> Iterator[LintFinding]:
    word = command.words[0]
    found = re.fullmatch(r"(chmod|chown|mkdir|systemctl|etcdctl)([+-].+)", word.text)
    if found:
        place = command.place(word)
        what = f"lacks a space after {found[1]}"
        why = "The shell stops with: command not found."
        yield LintFinding("LINT-008", place, word.text, what, why).writing(f"{found[1]} {found[2]}")


def copied_keys(commands: list[ShellCommand]) -> Iterator[LintFinding]:
    """The key of an authority goes to other machines together with its directory."""
    here, keys = "", ""
    for command in commands:
        words = [word.text for word in command.words[1:]]
        if command.program == "cd" and words:
            here = posixpath.normpath(posixpath.join(here, words[0]))
        elif command.program == "cfssl" and "-initca" in words:
            keys = here
        elif command.program in ("rsync", "scp") and keys and any(":" in word for word in words):
            sources = [word for word in words if word.startswith("/") and ":" not in word]
            spared = any("ca-key.pem" in word for word in words)
            if not spared and any(_contains(source, keys) for source in sources):
                place = (command.words[0].start, command.words[-1].end)
                yield LintFinding(
                    "LINT-012",
                    command.fragment.place(*place),
                    command.program,
                    f"copies {keys}/ca-key.pem to another machine",
                    "With this key, certificates can be issued that all members accept.",
                    "Sign all certificates on one machine. Copy to the other machines only what they need, and never "
                    "ca-key.pem.",
                    severity=Severity.WARNING,
                )


def _contains(source: str, directory: str) -> bool:
    path = posixpath.normpath(source.removesuffix("*"))
    return f"{directory}/".startswith(f"{path}/")


def downloads(document: Document) -> Iterator[LintFinding]:
    """Old releases, and archives with another name than the one that was downloaded."""
    text = document.text
    found = {each[1] or each[2]: each for each in DOWNLOAD.finditer(text)}
    for name, match in found.items():
        version = Version.parse(name)
        warnings = warnings_when_building(version)
        if not warnings:
            continue
        better = recommended(version) if flaws_of(version) else None
        if better is None or warnings_when_building(better):
            better = choices()[0]
        places = [each.span() for each in re.finditer(rf"(?<=v){re.escape(name)}\b", text)]
        yield LintFinding(
            "LINT-010",
            Place(document, match.start(), match.end()),
            f"etcd {name}",
            "should not be used for a new cluster",
            " ".join(warnings),
            f"Use {better}.",
            edits=tuple(Edit(Place(document, *span), str(better)) for span in places),
            severity=Severity.WARNING,
        )
    for each in ARCHIVE.finditer(text):
        if found and each[1] not in found:
            downloaded = next(iter(found))
            place = Place(document, each.start(1), each.end(1))
            yield LintFinding(
                "LINT-010",
                place,
                each[0],
                f"is another release than the one that is downloaded, {downloaded}",
                "The file does not exist.",
                f"Use one release in all commands: {downloaded}.",
                edits=(Edit(place, downloaded),),
            )
