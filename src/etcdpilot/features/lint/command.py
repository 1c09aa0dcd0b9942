"""`etcdpilot lint`: reads files, shows findings and corrections, and writes them if asked to."""

import os
import signal
import sys
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any

import click

from etcdpilot.console.groups import flag
from etcdpilot.console.selecting.invocation import DRY_RUN, OUTPUT, Invocation, shared
from etcdpilot.console.shown_advice import shown
from etcdpilot.console.text import clean, more_about
from etcdpilot.files.atomic_writes import write_again
from etcdpilot.files.user_files import as_text, read_bytes
from etcdpilot.libs.saved_text import changed_lines, saved_like
from etcdpilot.libs.systemd_files import ServiceUnit
from etcdpilot.lint.checked_releases import EVERY_LINE, Releases
from etcdpilot.lint.etcd_starts import read
from etcdpilot.lint.texts import Document, LintFinding
from etcdpilot.lint.unparsed_lines import Unchecked
from etcdpilot.model.advice import UNSELECTED
from etcdpilot.model.advice_json import remedy_fields
from etcdpilot.model.errors import SpecError
from etcdpilot.model.etcd.versions import Version
from etcdpilot.model.inputs import LINTED_FILE
from etcdpilot.model.units import plural

PATIENCE = 10.0  # seconds, and as many more for every 200,000 characters

INSTALLED = ("/etc/systemd/", "/lib/systemd/", "/usr/lib/systemd/", "/run/systemd/")


@click.command()
@click.argument("files", nargs=-1, required=True, type=click.Path())
@click.option(
    "--etcd-version",
    "release",
    metavar="VERSION",
    help="The release of etcd.  [default: all since 3.4]",
)
@flag("--fix", help="Write the corrections into the files.")
@click.option("--yes", is_flag=True, help="With --fix: do not ask.")
@shared(OUTPUT, DRY_RUN)
def lint(call: Invocation, files: tuple[str, ...], release: str | None, fix: bool) -> None:
    """Find what would fail in hand-written files for etcd, and show how to correct it.

    FILES are systemd units, environment files, etcd's configuration files, manifests of pods,
    Compose files, JSON files for cfssl, shell scripts, templates of these, or Markdown with such
    parts. `-` reads standard input. Exits with 1 if something was found, and otherwise with 2 if
    etcd gets options from something that was not read.
    """
    from etcdpilot.lint.etcd_starts import read
    from etcdpilot.lint.linter import UnsafeCorrection, correct_texts, findings_in
    from etcdpilot.lint.unparsed_lines import unchecked, without_etcd

    releases, fix = wanted_releases(release), fix and not call.dry_run
    with at_most(PATIENCE * len(files)):
        documents = read_documents(files)
    with at_most(PATIENCE * (1 + sum(len(each.text) for each in documents) / 200_000)):
        texts = read(documents)
        found = findings_in(texts, releases)
        gaps = unchecked(texts, found, files, absent_files(documents))
        unrelated = [name for name in without_etcd(texts, found, gaps) if name in files]
        gaps[:0] = (each for each in unread_overrides(documents) if each.file not in unrelated)
        try:
            corrected, unsafe = correct_texts(texts, found, releases), None
        except UnsafeCorrection as error:
            corrected, unsafe = documents, error
        guessed = corrected
        if any(each.edits and not each.correction for each in found):
            with suppress(UnsafeCorrection):
                guessed = correct_texts(texts, found, releases, with_guesses=True)
    changed, suggested = differing(documents, corrected), differing(corrected, guessed)
    is_incomplete = any(not each.is_note for each in gaps)
    if call.wants_json:
        from etcdpilot.console.documents import dump

        document = as_document(found, changed)
        document["suggested"] = {new.name: new.text for _, new in suggested}
        document["unchecked"] = [gap_document(x) for x in gaps if not x.is_note]
        document["notes"] = [gap_document(x) for x in gaps if x.is_note]
        document["without_etcd"] = unrelated
        click.echo(dump(document))
    else:
        for name in unrelated:
            click.echo(f"{clean(name)}: no option or command of etcd was found in it.")
        for gap in gaps:
            click.echo(gap_text(gap))
        if len(unrelated) == len(documents):
            click.echo("Nothing was checked.")
        elif found or not gaps:
            click.echo(findings_as_text(found, changed, suggested, fix=fix))
        elif not is_incomplete:
            click.echo("Nothing found in what was checked.")
    if fix and unsafe:
        raise unsafe
    if fix and changed:
        write(changed, yes=call.yes)
    if found or is_incomplete:
        sys.exit(1 if found else SpecError.exit_code)


def differing(before: list[Document], after: list[Document]) -> list[tuple[Document, Document]]:
    return [(old, new) for old, new in zip(before, after, strict=True) if old != new]


@contextmanager
def at_most(seconds: float) -> Iterator[None]:
    """SpecError if the block needs more time of the processor. Files of others may be made for
    that."""

    def give_up(*_: object) -> None:
        raise SpecError(
            "These files take too long to check.",
            why="They are much longer than files for etcd are, or were made to be slow.",
            remedy="Pass only the files, or the parts of them, that are about etcd.",
        )

    before = signal.signal(signal.SIGPROF, give_up)
    signal.setitimer(signal.ITIMER_PROF, seconds, 1.0)
    try:
        yield
    finally:
        signal.setitimer(signal.ITIMER_PROF, 0)
        signal.signal(signal.SIGPROF, before)


def wanted_releases(text: str | None) -> Releases:
    """The release that was named, or one of every line. `3.5` means its newest one."""
    from etcdpilot.model.etcd.releases import completed

    if text is None:
        return EVERY_LINE
    try:
        return (Version.parse(completed(text)),)
    except ValueError as error:
        raise SpecError(f"--etcd-version: {error}.") from None


def write(changed: list[tuple[Document, Document]], *, yes: bool) -> None:
    from etcdpilot.console.changing.dialog import confirm

    files = [(old, new) for old, new in changed if old.name != "-"]
    if not files:
        raise SpecError("Standard input cannot be corrected.", remedy="Pass a file.")
    if not yes:
        confirm(f"Write these changes to {', '.join(clean(new.name) for _, new in files)}?")
    for old, _ in files:
        require_unchanged(old)
    for _, new in files:
        write_document(new)
        click.echo(f"Corrected {clean(new.name)}.", err=True)


def findings_as_text(
    found: list[LintFinding],
    changed: list[tuple[Document, Document]],
    suggested: Sequence[tuple[Document, Document]] = (),
    *,
    fix: bool,
) -> str:
    if not found:
        return "Nothing found."
    lines: list[str] = []
    last = ""
    for each in found:
        place = f"{clean(each.place.document.name)}:{each.place.line}"
        only = f" (etcd {each.releases})" if each.releases else ""
        lines.append(
            f"{place}: {each.severity.value} {each.rule} {clean(f'{each.option} {each.what}')}{only}"
        )
        lines += [f"    {clean(each.why)}"] if each.why and each.why != last else []
        lines += [f"    {clean(shown(each.remedy))}"] if each.remedy else []
        last = each.why
    for old, new in changed:
        lines += ["", *(coloured(clean(line)) for line in difference(old, new, "corrected"))]
    for old, new in suggested:
        lines += ["", *(coloured(clean(line)) for line in difference(old, new, "suggested"))]
    lines += ["", f"{plural(len(found), 'finding')}. {more_about([found[0].rule])}"]
    if changed and not fix:
        lines.append("To write the corrections, add --fix.")
    if suggested:
        lines.append("--fix does not write suggestions. Check them, and edit the file yourself.")
    return "\n".join(lines)


def gap_text(gap: Unchecked) -> str:
    return clean(f"{gap.file}:{gap.line}: {'note' if gap.is_note else 'not checked'}: {gap.why}.")


def gap_document(gap: Unchecked) -> dict[str, Any]:
    return {"file": gap.file, "line": gap.line, "why": gap.why}


def coloured(line: str) -> str:
    colour = {"+": "green", "-": "red"}.get(line[:1])
    return click.style(line, fg=colour) if colour else line


def difference(old: Document, new: Document, title: str) -> list[str]:
    """Both texts as `diff -u` shows them, with one line around each change."""
    before, after = old.text.splitlines(), new.text.splitlines()
    groups: list[list[tuple[slice, slice]]] = []
    for gone, come in changed_lines(before, after):
        if not groups or gone.start - groups[-1][-1][0].stop > 2:
            groups.append([])
        groups[-1].append((gone, come))
    lines = [f"--- {old.name}", f"+++ {new.name} ({title})"]
    for group in groups:
        at, new_start = (max(0, each.start - 1) for each in group[0])
        end, new_end = (
            min(len(before), group[-1][0].stop + 1),
            min(len(after), group[-1][1].stop + 1),
        )
        lines.append(f"@@ -{at + 1},{end - at} +{new_start + 1},{new_end - new_start} @@")
        for gone, come in group:
            lines += [f" {line}" for line in before[at : gone.start]]
            lines += [f"-{line}" for line in before[gone]]
            lines += [f"+{line}" for line in after[come]]
            at = gone.stop
        lines += [f" {line}" for line in before[at:end]]
    return lines


def as_document(
    found: list[LintFinding], changed: list[tuple[Document, Document]]
) -> dict[str, Any]:
    """`where` is as in the findings of other commands; the other names are for editors and CI."""
    findings = [
        {
            "rule": each.rule,
            "severity": each.severity.value,
            "file": each.place.document.name,
            "line": each.place.line,
            "option": each.option,
            "where": f"{each.place.document.name}:{each.place.line}",
            "what": each.what,
            "why": each.why,
            **remedy_fields(each.remedy, UNSELECTED),
            "releases": each.releases,
        }
        for each in found
    ]
    corrections = {old.name: new.text for old, new in changed}
    return {"findings": findings, "corrected": corrections}


def read_documents(names: Sequence[str]) -> list[Document]:
    """All texts; SpecError for a file that cannot be read."""
    by_file: dict[str, str] = {}  # each file once, however it is spelled
    for name in names:
        by_file.setdefault(os.path.realpath(name), name)
    documents = [_document(name) for name in by_file.values()]
    given = set(by_file)
    for path in [path for document in documents for path in _environment_files(document)]:
        if os.path.realpath(path) in given or not path.is_file():
            continue  # a device or a pipe might never end
        given.add(os.path.realpath(path))
        try:
            documents.append(_document(str(path)))
        except SpecError:
            continue  # it may be readable for root only, or not exist yet
    return documents


def _document(name: str) -> Document:
    saved = read_bytes(name, LINTED_FILE)
    return Document(name, as_text(saved, name), saved)


def _environment_files(unit: Document) -> Iterator[Path]:
    """Where the variables of a unit are: at the path that it names if the unit is installed on this
    machine, else next to the unit. Those of a Compose file must be below its directory."""
    for _, name in read([unit]).named_files if "env_file" in unit.text else ():
        if not name.startswith("/") and ".." not in name:
            yield Path(unit.name).parent / name
    if "[Service]" not in unit.text or unit.name.endswith((".md", ".markdown", ".txt")):
        return
    for name in ServiceUnit([unit.text], Path(unit.name).name).environment_files:
        is_installed = str(Path(unit.name).absolute()).startswith(INSTALLED)
        yield Path(name) if is_installed else Path(unit.name).parent / Path(name).name


def absent_files(documents: Sequence[Document]) -> list[str]:
    """Name the environment files of installed units that provably do not exist."""
    absent = []
    for unit in documents:
        if str(Path(unit.name).absolute()).startswith(INSTALLED):
            for path in _environment_files(unit):
                try:
                    path.stat()
                except FileNotFoundError:
                    absent.append(str(path))
                except OSError, ValueError:
                    continue
    return absent


def unread_overrides(documents: Sequence[Document]) -> Iterator[Unchecked]:
    """Name the files that systemd or Compose reads without being told to."""
    given = {os.path.realpath(each.name) for each in documents}
    for document in documents:
        path = Path(document.name)
        patterns = []
        if path.suffix == ".service":
            folders = [path.parent]
            if str(path.absolute()).startswith(INSTALLED):
                folders += (Path(each, "system") for each in INSTALLED)
            patterns = [(each / f"{path.name}.d", "*.conf") for each in folders]
        elif path.stem in ("compose", "docker-compose"):
            patterns = [(path.parent, f"{path.stem}.override.y*ml")]
        for other in (x for folder, pattern in patterns for x in sorted(folder.glob(pattern))):
            if os.path.realpath(other) not in given:
                given.add(os.path.realpath(other))
                why = f"{other} changes it, and was not read; pass that too"
                yield Unchecked(document.name, 1, why)


def require_unchanged(document: Document) -> None:
    """SpecError unless the file is still as it was read: an editor may have saved it meanwhile."""
    if (
        not Path(document.name).is_file()
        or read_bytes(document.name, LINTED_FILE) != document.saved
    ):
        raise SpecError(
            f"{document.name} has changed since it was read, or is not a regular file. Nothing was written.",
            remedy="Run the same command again, with the path of a file.",
        )


def write_document(document: Document) -> None:
    """Replaces the file, and keeps its mode, its owner, its byte-order mark and its line ends."""
    write_again(Path(document.name).resolve(), saved_like(document.saved, document.text))
