"""Rules about etcdctl: commands and flags of the old API, and arguments that go wrong."""

import re
from collections.abc import Iterator
from difflib import get_close_matches
from itertools import takewhile

from etcdpilot.lint.checked_releases import Releases, failing, named
from etcdpilot.lint.etcd_starts import ShellCommand
from etcdpilot.lint.shell_commands import Word
from etcdpilot.lint.texts import Edit, LintFinding
from etcdpilot.model.findings import Severity
from etcdpilot.model.sentences import listed

OLD_FLAGS = {
    "--ca-file": "--cacert",
    "--cert-file": "--cert",
    "--key-file": "--key",
    "--endpoint": "--endpoints",
    "--peers": "--endpoints",
    "--username": "--user",
    "-u": "--user",
    "--timeout": "--dial-timeout",
    "--total-timeout": "--command-timeout",
    "--recursive": "--prefix",
    "-r": "--prefix",
}
# Options of the old commands that have no new name.
GONE_FLAGS = """--after-index --backup-dir --backup-wal-dir --data-dir --dir --in-order --quorum -q --sort
    --swap-with-index --swap-with-value --ttl --wal-dir --with-index --with-v3 --with-value
    -p""".split()  # noqa: SIM905
OLD_COMMANDS = {
    "cluster-health": "endpoint health --cluster",
    "ls": "get --prefix --keys-only",
    "set": "put",
    "mk": "put",
    "update": "put",
    "rm": "del",
    "exec-watch": "watch",
    "backup": "snapshot save",
}
# `put` would overwrite or create a key where these fail.
CONDITIONAL = {"mk": "if the key is missing", "update": "if the key exists"}
COMMANDS = """alarm auth check compaction completion defrag del downgrade elect endpoint get help lease
    lock make-mirror member migrate move-leader options put role snapshot txn user version
    watch""".split()  # noqa: SIM905
WITH_VALUE = """--endpoints --cacert --cert --key --user --password --write-out -w --dial-timeout
    --command-timeout --keepalive-time --keepalive-timeout --discovery-srv --discovery-srv-name
    -d""".split()  # noqa: SIM905
KUBERNETES_KEYS = """configmaps daemonsets deployments events leases minions namespaces pods secrets
    services""".split()  # noqa: SIM905


def client_findings(command: ShellCommand, releases: Releases) -> Iterator[LintFinding]:
    """Everything about one call of etcdctl or etcdutl."""
    verb = command_word(command)
    if releases[-1].line < (3, 4):
        return  # its etcdctl uses the v2 API
    if command.program == "etcdctl":
        yield from old_api(command, verb)
    yield from variables_and_flags(command)
    if verb is None:
        return
    if command.program == "etcdctl":
        yield from unknown_command(command, verb)
    yield from old_arguments(command, verb)
    yield from snapshots(command, verb, releases)
    yield from split_values(command, verb)
    yield from kubernetes_keys(command, verb)


def command_word(command: ShellCommand) -> Word | None:
    """The first word after the program that is neither a flag nor the value of one."""
    words = iter(command.words[1:])
    for word in words:
        if not word.text.startswith("-"):
            return word
        if "=" not in word.text and word.text in (*WITH_VALUE, *OLD_FLAGS):
            next(words, None)
    return None


def old_api(command: ShellCommand, verb: Word | None) -> Iterator[LintFinding]:
    """etcdctl uses the v3 API since 3.4, and the v2 API is gone in 3.6."""
    edits: list[Edit] = []
    old: list[str] = []
    gone: tuple[str, ...] = ()
    words = [*takewhile(lambda word: word.text != "--", command.words[1:])]
    for word in words:
        name = word.text.partition("=")[0]
        if name in OLD_FLAGS:
            old.append(name)
            place = command.place(word).part(name)
            edits.append(Edit(place, OLD_FLAGS[name]))
    if verb and verb.text in OLD_COMMANDS:
        new = OLD_COMMANDS[verb.text]
        if "--prefix" in [edit.text for edit in edits]:
            new = new.replace(" --prefix", "")
        old.append(verb.text)
        edits.append(Edit(command.place(verb), new))
        names = {word.text.partition("=")[0] for word in words}
        gone = tuple(flag for flag in GONE_FLAGS if flag in names)
    for word in command.command.assignments:
        if word.text == "ETCDCTL_API=2":
            old.insert(0, word.text)
            edits.append(Edit(command.place(word), "ETCDCTL_API=3"))
    if not old:
        return
    first = min(edits, key=lambda edit: edit.place.start).place
    new = ", ".join(edit.text for edit in sorted(edits, key=lambda edit: edit.place.start))
    remedy = f"Write {new}{f', without {listed(gone)}' if gone else ''}."
    condition = CONDITIONAL.get(verb.text) if verb else None
    if condition:
        remedy += f" put always writes. To write only {condition}, use txn."
    if {"del", "--prefix"} <= {edit.text for edit in edits}:
        remedy += " End the key with /: the prefix /a also deletes /ab."
    yield LintFinding(
        "LINT-007",
        first,
        old[0],
        f"belongs to the old v2 API{f', like {listed(old[1:])}' if old[1:] else ''}",
        "etcdctl does not accept it since 3.4 without ETCDCTL_API=2, members serve that API only with enable-v2, "
        "and etcd 3.6 has removed it.",
        remedy,
        edits=() if gone or condition else tuple(edits),
    )


def variables_and_flags(command: ShellCommand) -> Iterator[LintFinding]:
    """As etcd itself, etcdctl refuses an option that is set twice."""
    given = {word.text.partition("=")[0] for word in command.words if word.text.startswith("--")}
    variables = [each.written for each in command.environment]
    variables += [word.text.partition("=")[0] for word in command.command.assignments]
    for name in variables:
        flag = "--" + name.removeprefix("ETCDCTL_").lower().replace("_", "-")
        if name.startswith("ETCDCTL_") and flag in given:
            word = next(each for each in command.words if each.text.startswith(flag))
            yield LintFinding(
                "LINT-003",
                command.place(word),
                flag,
                f"is also set by the variable {name}",
                "etcdctl stops with: conflicting environment variable is shadowed by corresponding command-line flag.",
                f"Remove {flag}, or unset {name}.",
            )


def unknown_command(command: ShellCommand, verb: Word) -> Iterator[LintFinding]:
    """A typing error, such as `get/` without the space."""
    text = verb.text
    is_known = text in OLD_COMMANDS or any(each.startswith(text) for each in COMMANDS)
    if is_known or verb.has_variable or not re.fullmatch(r"[a-z][a-z/-]*", text):
        return  # etcdctl accepts the beginning of a command as well
    start = re.match(r"[a-z-]+", text)
    if start and start[0] in COMMANDS:
        meant = f"{start[0]} {text[len(start[0]) :]}"
    else:
        close = get_close_matches(text, COMMANDS, n=1)
        if not close:
            return
        meant = close[0]
    place = command.place(verb)
    yield LintFinding("LINT-008", place, text, "is not a command of etcdctl").writing(meant)


def old_arguments(command: ShellCommand, verb: Word) -> Iterator[LintFinding]:
    """`member add NAME URL` was the form of the old API."""
    words = list(command.words[command.words.index(verb) :])
    if [word.text for word in words[:2]] not in (["member", "add"], ["member", "update"]):
        return
    url = next((word for word in words[2:] if re.match(r"https?://", word.text)), None)
    if url is not None and words[words.index(url) - 1].text not in ("--peer-urls", *WITH_VALUE):
        place = command.place(url)
        yield LintFinding(
            "LINT-007",
            place,
            f"member {words[1].text}",
            "has the URL as a separate word, as the old v2 API wanted it",
            "etcdctl stops with an error since 3.4.",
            f"Write --peer-urls={url.text}.",
            edits=(Edit(place.before, "--peer-urls="),),
        )


def snapshots(command: ShellCommand, verb: Word, releases: Releases) -> Iterator[LintFinding]:
    """Snapshots are restored by etcdutl, and only with the whole list of members."""
    words = [word.text for word in command.words[command.words.index(verb) :]]
    flags = {word.partition("=")[0] for word in words}
    place = command.place(command.words[0])
    if words[:2] in (["snapshot", "restore"], ["snapshot", "status"]):
        bad = failing(releases, lambda release: release.line < (3, 6))
        if bad and command.program == "etcdctl":
            path = command.words[0].text[: -len("etcdctl")]
            yield LintFinding(
                "LINT-007",
                place,
                " ".join(words[:2]),
                "was removed from etcdctl in 3.6",
                remedy=f"Write etcdutl {' '.join(words[:2])}. It exists since 3.5.",
                releases=named(bad, releases),
                edits=(Edit(place, f"{path}etcdutl"),),
                severity=Severity.WARNING,
            )
        if words[1] == "restore" and "--name" in flags and "--initial-cluster" not in flags:
            yield LintFinding(
                "LINT-008",
                place,
                "--name",
                "is set without --initial-cluster",
                "The restore stops with: couldn't find local name in the initial cluster configuration.",
                "Add --initial-cluster with all members, and --initial-advertise-peer-urls.",
            )


def split_values(command: ShellCommand, verb: Word) -> Iterator[LintFinding]:
    """A shell takes braces with a comma apart, and removes the quotes."""
    for word in command.words[command.words.index(verb) + 1 :]:
        if verb.text in ("put", "set") and word.has_braces:
            place = command.place(word)
            what = "has a value in braces without quotes around it"
            why = "The shell makes several words of it, and etcdctl stores only the first."
            yield LintFinding("LINT-008", place, verb.text, what, why).writing(f"'{place.text}'")


def kubernetes_keys(command: ShellCommand, verb: Word) -> Iterator[LintFinding]:
    """Keys of Kubernetes begin with /registry/."""
    for word in command.words[command.words.index(verb) + 1 :]:
        found = re.match(r"/registry([a-z]+)(/.*|$)", word.text)
        close = get_close_matches(found[1], KUBERNETES_KEYS, n=1, cutoff=0.8) if found else []
        if found and close:
            place = command.place(word)
            meant = f"/registry/{close[0]}{found[2]}"
            yield LintFinding(
                "LINT-008",
                place,
                verb.text,
                f"reads {word.text}, but the keys of Kubernetes begin with /registry/",
                "etcdctl prints nothing for a key that does not exist.",
                severity=Severity.WARNING,
            ).writing(meant)
