"""Applies all rules to all texts, and corrects the texts."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence

from etcdpilot.features.lint import cluster_rules, option_rules, source_rules, tls_rules
from etcdpilot.features.lint.certificate_rules import certificate_findings
from etcdpilot.features.lint.client_rules import client_findings
from etcdpilot.features.lint.fragments import file_kinds
from etcdpilot.features.lint.pod_rules import pod_findings
from etcdpilot.features.lint.releases import Releases
from etcdpilot.features.lint.settings import EtcdStart
from etcdpilot.features.lint.shell_rules import shell_findings
from etcdpilot.features.lint.starts import Texts, read
from etcdpilot.features.lint.texts import Document, LintFinding, compatible, corrected
from etcdpilot.features.lint.unit_rules import unit_findings
from etcdpilot.features.lint.verifying import require_only_corrected
from etcdpilot.model.findings import Severity

Rule = Callable[[EtcdStart, Releases], Iterator[LintFinding]]

START_RULES: tuple[Rule, ...] = (
    source_rules.set_twice,
    source_rules.beside_a_configuration_file,
    source_rules.outside_their_section,
    source_rules.version_variable,
    source_rules.exported_lines,
    option_rules.missing_in_some_releases,
    option_rules.values,
    option_rules.values_together,
    option_rules.stray_words,
    cluster_rules.own_entry,
    cluster_rules.missing_members,
    cluster_rules.several_ways,
    cluster_rules.doubled_members,
    cluster_rules.advertised_clients,
    cluster_rules.unusable_addresses,
    cluster_rules.timers,
    cluster_rules.surplus_members,
    cluster_rules.plain_srv_records,
    cluster_rules.data_directory,
    tls_rules.missing_certificates,
    tls_rules.plain_addresses,
    tls_rules.unused_automatic_tls,
    tls_rules.schemes,
)


def check(documents: Sequence[Document], releases: Releases) -> list[LintFinding]:
    """All findings, in the order of the files and lines."""
    texts = read(documents)
    found = [*findings(texts, releases)]
    order = {document.name: number for number, document in enumerate(documents)}
    unique = {(each.rule, each.place, each.option, each.what): each for each in found}
    ordered = sorted(
        unique.values(), key=lambda each: (order[each.place.document.name], each.place.line)
    )
    return [each for each in ordered if each is first_of_its_kind(each, ordered)]


def first_of_its_kind(finding: LintFinding, ordered: list[LintFinding]) -> LintFinding:
    """A guide with ten commands gets an advice once. What fails is always shown."""
    if finding.rule != "LINT-006" or finding.severity is not Severity.WARNING:
        return finding
    key = (finding.option, finding.place.document.name)
    return next(each for each in ordered if (each.option, each.place.document.name) == key)


def findings(texts: Texts, releases: Releases) -> Iterator[LintFinding]:
    yield from unit_findings(texts)
    yield from source_rules.marked_first_lines(texts)
    for start in texts.starts:
        wanted = (start.release,) if start.release and len(releases) > 1 else releases
        yield from option_rules.unknown_options(start, wanted)
        meant = option_rules.as_meant(start, wanted)
        for rule in START_RULES:
            yield from rule(meant, wanted)
    for command in texts.commands:
        if command.program in ("etcdctl", "etcdutl"):
            yield from client_findings(command, releases)
    yield from shell_findings(texts, releases)
    yield from certificate_findings(texts)
    yield from pod_findings(texts)
    for broken in texts.broken:
        if broken.is_example:
            continue  # examples are often cut
        yield LintFinding(
            "LINT-002", Severity.ERROR, broken.place, "syntax", f"is wrong: {broken.what}"
        )


def correct(documents: Sequence[Document], releases: Releases) -> list[Document]:
    """The texts with all corrections. A correction can show the next mistake, so it is repeated.
    Raises UnsafeCorrection if something else would change."""
    current, kinds = list(documents), file_kinds(documents)
    for _ in range(10):
        made = compatible(check(current, releases))
        changed = [corrected(each, made) for each in current]
        if changed == current:
            break
        require_only_corrected(read(current, kinds), read(changed, kinds), made)
        current = changed
    return current
