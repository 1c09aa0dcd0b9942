"""Applies all rules to all texts, and corrects the texts."""

from collections.abc import Iterator
from copy import replace

from etcdpilot.lint import option_rules
from etcdpilot.lint.certificate_rules import certificate_findings
from etcdpilot.lint.client_rules import client_findings
from etcdpilot.lint.correction_check import require_only_corrected
from etcdpilot.lint.masked_text import FILLED_IN, is_template
from etcdpilot.lint.pod_rules import pod_findings
from etcdpilot.lint.releases import Releases
from etcdpilot.lint.shell_rules import shell_findings
from etcdpilot.lint.start_rules import documents_of, releases_for, service_findings
from etcdpilot.lint.starts import Texts, read
from etcdpilot.lint.texts import Document, LintFinding, compatible, edited
from etcdpilot.model.findings import Severity

# Their errors are about lines that the rules read as they are meant, and etcd does not.
MISREADINGS = ("LINT-003", "LINT-005", "LINT-008")


def findings_in(texts: Texts, releases: Releases) -> list[LintFinding]:
    """All findings, in the order of the files and lines."""
    order = {document.name: number for number, document in enumerate(texts.documents)}
    unique: dict[object, LintFinding] = {}
    for each in findings(texts, releases):
        # A guide with ten commands gets an advice once. What fails is always shown.
        is_advice = each.rule == "LINT-006" and each.severity is Severity.WARNING
        key = (each.option, each.place.document.name) if is_advice else (each.place, each.what)
        if not is_advice or (each.rule, each.option, key) not in unique:
            unique[each.rule, each.option, key] = each
    found = with_certain_corrections(texts, list(map(with_safe_edits, unique.values())))
    return sorted(found, key=lambda each: (order[each.place.document.name], each.place.line))


def with_certain_corrections(texts: Texts, found: list[LintFinding]) -> Iterator[LintFinding]:
    """Make a guess of each correction that turns on a destructive option, or that removes an option
    in favour of one that etcd may never get."""
    errors = (each for each in found if each.severity is Severity.ERROR and not each.correction)
    misread = {each.place.document for each in errors if each.rule in MISREADINGS}
    for documents in map(documents_of, texts.starts):
        if documents & misread:
            misread |= documents
    for finding in found:
        name = finding.option.lower().replace("_", "-")
        is_doubtful = any(edit.removes and edit.place.document in misread for edit in finding.edits)
        is_guess = is_doubtful or name.endswith(tuple(option_rules.DESTRUCTIVE))
        yield replace(finding, correction=None) if is_guess else finding


def with_safe_edits(finding: LintFinding) -> LintFinding:
    """In a template, only what stands for itself is replaced. What is added or removed might belong
    to one branch."""
    for edit in finding.edits:
        document = edit.place.document
        is_plain = not is_template(edit.place.text) and FILLED_IN not in edit.text
        is_replaced = edit.text and edit.place.text
        if (document.is_template and not is_plain) or (document.has_branches and not is_replaced):
            return replace(finding, edits=())
    return finding


def findings(texts: Texts, releases: Releases) -> Iterator[LintFinding]:
    yield from service_findings(texts, releases)
    named = {start.fragment.document: releases_for(start, releases) for start in texts.starts}
    for command in texts.commands:
        if command.program in ("etcdctl", "etcdutl"):
            yield from client_findings(command, named.get(command.fragment.document, releases))
    yield from shell_findings(texts, releases)
    yield from certificate_findings(texts)
    yield from pod_findings(texts)


def correct_texts(
    texts: Texts, found: list[LintFinding], releases: Releases, *, with_guesses: bool = False
) -> list[Document]:
    """The same for texts that were read, and their findings. A result with guesses is only for
    showing."""
    kinds = texts.kinds
    for _ in range(10):
        made = compatible(each for each in found if each.correction or with_guesses)
        edits = [edit for finding in made for edit in finding.edits]
        changed = tuple(edited(each, edits) for each in texts.documents)
        if changed == texts.documents:
            break
        after = read(changed, kinds)
        found = findings_in(after, releases)
        require_only_corrected(texts, after, made)
        texts = after
    return list(texts.documents)
