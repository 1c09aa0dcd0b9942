"""Applies the rules about files that start etcd. `doctor` uses these too."""

from collections import Counter
from collections.abc import Callable, Iterator
from copy import replace

from etcdpilot.lint import cluster_rules, option_rules, source_rules, value_rules
from etcdpilot.lint.encoding_rules import saving_findings
from etcdpilot.lint.fragments import IN_YAML
from etcdpilot.lint.releases import Releases
from etcdpilot.lint.settings import EtcdStart
from etcdpilot.lint.starts import Texts
from etcdpilot.lint.texts import Document, LintFinding
from etcdpilot.lint.unit_rules import unit_findings, variable_findings

Rule = Callable[[EtcdStart, Releases], Iterator[LintFinding]]

# Each is about one option, so that it also holds in a template, whose lines may exclude each other.
OPTION_RULES: tuple[Rule, ...] = (
    source_rules.outside_their_section,
    source_rules.version_variable,
    source_rules.exported_lines,
    option_rules.missing_in_some_releases,
    value_rules.values,
    value_rules.default_values,
    option_rules.left_on,
    cluster_rules.unusable_addresses,
    cluster_rules.doubled_members,
)
START_RULES: tuple[Rule, ...] = (
    source_rules.set_twice,
    source_rules.beside_a_configuration_file,
    *OPTION_RULES,
    value_rules.values_together,
    value_rules.http2_suites,
    value_rules.compaction_mode,
    value_rules.gateway_off,
    option_rules.stray_words,
    cluster_rules.own_entry,
    cluster_rules.only_on_loopback,
    cluster_rules.missing_members,
    cluster_rules.several_ways,
    cluster_rules.advertised_clients,
    cluster_rules.timers,
    cluster_rules.surplus_members,
    cluster_rules.plain_srv_records,
    cluster_rules.data_directory,
    cluster_rules.missing_certificates,
    cluster_rules.plain_addresses,
    cluster_rules.unused_automatic_tls,
    cluster_rules.schemes,
)
# etcd exits at their errors. Those of the others matter only to a first start, or to clients.
FATAL_RULES: tuple[Rule, ...] = (
    source_rules.set_twice,
    source_rules.version_variable,
    option_rules.missing_in_some_releases,
    option_rules.stray_words,
    value_rules.values,
    value_rules.values_together,
    value_rules.http2_suites,
    value_rules.compaction_mode,
    cluster_rules.several_ways,
    cluster_rules.advertised_clients,
    cluster_rules.timers,
    cluster_rules.missing_certificates,
)


def service_findings(texts: Texts, releases: Releases) -> Iterator[LintFinding]:
    for each in (*saving_findings(texts), *unit_findings(texts), *variable_findings(texts)):
        yield replace(each, is_fatal=bool(each.correction and each.correction.is_of_fatal_text))
    of_starts = [
        x for each in texts.starts for x in start_findings(each, releases_for(each, releases))
    ]
    yield from with_shared_lines(of_starts, texts)
    for broken in texts.broken:
        if not broken.is_certain:
            continue
        yield LintFinding(
            "LINT-002", broken.place, "syntax", f"is wrong: {broken.what}", is_fatal=True
        )


def with_shared_lines(findings: list[LintFinding], texts: Texts) -> Iterator[LintFinding]:
    """Several containers can read one line, through a YAML anchor or a file. Advise no value for it
    that is right only for one of them."""
    starts = [each for each in texts.starts if each.fragment.kind in IN_YAML]
    readers = Counter(each.value_place for start in starts for each in start.settings)
    wanted = Counter(edit for each in findings for edit in each.edits)
    for finding in findings:
        edit = next(iter(finding.edits), None)
        count = readers[edit.place] if edit and finding.rule == "LINT-004" else 0
        if edit and wanted[edit] < count:
            remedy = (
                f"{count} members share line {edit.place.line}, and each needs its own value. "
                "Set this option in each container."
            )
            yield replace(finding, remedy=remedy, edits=(), correction=None)
        else:
            yield finding


def releases_for(start: EtcdStart, releases: Releases) -> Releases:
    return (start.release,) if start.release and len(releases) > 1 else releases


def start_findings(start: EtcdStart, releases: Releases) -> Iterator[LintFinding]:
    """Check a start as it is meant. What follows only from a guessed name is a guess too."""
    for each in option_rules.unknown_options(start, releases):
        yield replace(each, is_fatal=each.severity.is_bad and each.option.startswith("-"))
    meant = option_rules.as_meant(start, releases)
    is_proxy = start.value("proxy") in ("on", "readonly")  # and not a member
    is_certain = not is_proxy and not any(each.has_branches for each in documents_of(start))
    for rule in START_RULES if is_certain else OPTION_RULES:
        found = list(rule(meant, releases))
        as_written = list(rule(start, releases)) if found and meant != start else found
        edits, places = {x.edits for x in as_written}, {x.place for x in as_written}
        stops = rule in FATAL_RULES and not start.value("config-file")
        for each in found:
            is_fatal = stops and each.severity.is_bad and each.place in places
            correction = each.correction if each.edits in edits else None
            yield replace(each, correction=correction, is_fatal=is_fatal)


def documents_of(start: EtcdStart) -> set[Document]:
    return {start.fragment.document, *(each.place.document for each in start.settings)}
