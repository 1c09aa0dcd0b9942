"""Applies the rules about files that start etcd. `doctor` uses these too."""

import re
from collections import Counter
from collections.abc import Callable, Iterator
from copy import replace

from etcdpilot.lint import cluster_rules, option_rules, value_rules
from etcdpilot.lint.checked_releases import Releases, failing, named
from etcdpilot.lint.encoding_rules import saving_findings
from etcdpilot.lint.etcd_starts import Texts
from etcdpilot.lint.fragments import IN_YAML
from etcdpilot.lint.start_settings import EtcdStart, Setting, SettingSource
from etcdpilot.lint.texts import Correction, Document, Edit, LintFinding, Place
from etcdpilot.lint.unit_rules import unit_findings, variable_findings
from etcdpilot.model.findings import Severity

SECURITY = ("cert-file", "key-file", "client-cert-auth", "trusted-ca-file", "auto-tls")
DROPS_VARIABLES = re.compile(r"(?<![\w.-])(?:sudo|env|unset|exec -c)(?![\w:.-])")

Rule = Callable[[EtcdStart, Releases], Iterator[LintFinding]]


# Rules about where options are set: twice, or where etcd does not look.


def set_twice(start: EtcdStart, releases: Releases) -> Iterator[LintFinding]:
    """Since 3.4, etcd does not start if a flag and a variable set the same option."""
    flags = {each.option: each for each in start.flags}
    for setting in start.settings:
        other = flags.get(setting.option)
        if setting.source is SettingSource.VARIABLE and other:
            is_passed_on = re.search(rf"\$[{{(]?{re.escape(setting.name)}\b", other.place.text)
            keep, going = ("variable", other) if is_passed_on else ("flag", setting)
            is_certain = setting.value is not None and setting.value == other.value
            remedy = f"Keep the {keep}, and remove {going.written}."
            edits: tuple[Edit, ...] = (going.removal,)
            if is_passed_on:  # without the flag, etcd needs the variable itself
                before = start.fragment.text[start.fragment.start : start.place.start]
                gets_variable = start.is_service and not DROPS_VARIABLES.search(before)
                is_whole_value = other.value_place.text.strip("\\\"'${}()") == setting.name
                is_certain = gets_variable and (is_certain or is_whole_value)
                if not is_whole_value:  # the flag adds to the variable
                    remedy = (
                        f"Give the variable the flag's whole value, and remove {other.written}."
                    )
                    edits = (setting.with_value(other.value), *edits) if other.value else ()
            elif not is_certain:
                remedy += " If their values differ, first give the flag the right one."
            yield setting.finding(
                "LINT-003",
                f"is also set by the flag {other.written}{_where(setting, other)}",
                "etcd does not start if an option is set in both places, even with the same value.",
                remedy,
                edits=edits,
                correction=Correction.FLAG_AND_VARIABLE if is_certain else None,
            )
        elif setting.is_flag and other is not setting and other:
            is_certain = setting.value is not None and setting.value == other.value
            yield setting.finding(
                "LINT-003",
                "is set twice; only the last one counts",
                edits=(setting.removal,),
                correction=Correction.REPEATED_FLAG if is_certain else None,
                severity=Severity.WARNING,
            )


def _where(setting: Setting, other: Setting) -> str:
    place = other.place
    if place.document == setting.place.document:
        return f" in line {other.value_place.line}"
    return f" in {place.document.name}:{other.value_place.line}"


def beside_a_configuration_file(start: EtcdStart, releases: Releases) -> Iterator[LintFinding]:
    """With `--config-file`, etcd reads neither flags nor variables."""
    config = start.find("config-file")
    if config is None or not config.value:
        return
    for setting in start.settings:
        if setting.option != "config-file" and setting.source is not SettingSource.CONFIG:
            yield setting.finding(
                "LINT-003",
                f"has no effect beside {config.written}",
                "With a configuration file, etcd reads all options from there.",
                f"Set {setting.option} in {config.value}, and remove it here.",
                edits=(setting.removal,),
            )


def outside_their_section(start: EtcdStart, releases: Releases) -> Iterator[LintFinding]:
    """A configuration file has the options for TLS in two sections."""
    for setting in start.settings:
        name = setting.option.removeprefix("peer-")
        if setting.source is SettingSource.CONFIG and not setting.section and name in SECURITY:
            part = "peer" if setting.option.startswith("peer-") else "client"
            yield setting.finding(
                "LINT-003",
                "has no effect at the top level of a configuration file",
                "etcd ignores it without an error, and may serve without TLS.",
                f"Write it as {name} below {part}-transport-security.",
                edits=_moved(start, setting, f"{part}-transport-security", name),
            )


def _moved(start: EtcdStart, setting: Setting, section: str, name: str) -> tuple[Edit, ...]:
    """Into a section, which is created in its place if there is none yet."""
    value = setting.value_place.text
    if any(each.section == section and each.option == setting.option for each in start.settings):
        return ()  # the section has a value, which is the one that works
    if inside := [each for each in start.settings if each.section == section]:
        last = inside[-1].whole
        text = last.text
        indent = text[: len(text) - len(text.lstrip())]
        if not indent:
            return ()  # the section is written in one line, in braces
        return (setting.removal, Edit(last.behind, f"{indent}{name}: {value}\n"))
    first = next(each for each in start.settings if _is_misplaced(each, section))
    if first is not setting:
        return ()  # moved as soon as the section exists
    return (Edit(setting.whole, f"{section}:\n  {name}: {value}\n", setting.place),)


def _is_misplaced(setting: Setting, section: str) -> bool:
    is_peer = setting.option.startswith("peer-")
    name = setting.option.removeprefix("peer-")
    return not setting.section and name in SECURITY and section.startswith("peer-") == is_peer


def version_variable(start: EtcdStart, releases: Releases) -> Iterator[LintFinding]:
    """etcd 3.4 reads ETCD_VERSION as the option `--version`."""
    bad = failing(releases, lambda release: release.line > (3, 4))
    if not start.is_service and start.last_word is None:
        return  # most often a variable of a script
    for setting in start.settings:
        if setting.name == "ETCD_VERSION" and bad:
            yield setting.finding(
                "LINT-003",
                "is read by etcd as its option --version, which is true or false",
                "etcd stops with: invalid value for ETCD_VERSION.",
                "Give the variable another name, such as RELEASE.",
                named(bad, releases),
            )


def exported_lines(start: EtcdStart, releases: Releases) -> Iterator[LintFinding]:
    """systemd does not understand `export` in an environment file."""
    for setting in start.settings:
        if start.is_service and setting.written.split()[0] == "export":
            name = setting.name
            at = setting.place.start
            word = Place(setting.place.document, at, at + len(setting.written))
            yield LintFinding(
                "LINT-003",
                setting.place,
                name,
                "has `export` before it",
                "systemd ignores such a line in an environment file.",
                f"Write {name}=… without export.",
                edits=(Edit(word, name),),
            )


# Each is about one option, so that it also holds in a template, whose lines may exclude each other.
OPTION_RULES: tuple[Rule, ...] = (
    outside_their_section,
    version_variable,
    exported_lines,
    option_rules.missing_in_some_releases,
    value_rules.values,
    value_rules.default_values,
    option_rules.left_on,
    cluster_rules.unusable_addresses,
    cluster_rules.doubled_members,
)
START_RULES: tuple[Rule, ...] = (
    set_twice,
    beside_a_configuration_file,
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
    set_twice,
    version_variable,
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
