"""Applies the rules of `lint` to the files of a member, and weighs them by how the member does."""

from collections.abc import Iterator
from copy import replace

from etcdpilot.diagnosing.cluster_state import statuses_of
from etcdpilot.diagnosing.views.member_mistakes import MemberComparison, Mistake
from etcdpilot.diagnosing.wording.option_edits import OF_PACKAGES
from etcdpilot.lint.checked_releases import EVERY_LINE, Releases
from etcdpilot.lint.installed_files import MemberFiles
from etcdpilot.lint.option_rules import DESTRUCTIVE
from etcdpilot.lint.start_rules import service_findings
from etcdpilot.lint.start_settings import Setting, SettingSource
from etcdpilot.lint.texts import Correction, LintFinding
from etcdpilot.model.code_names import (
    BAD_OPTION_VALUE,
    CONFLICTING_OPTIONS,
    MISPLACED_OPTION,
    MISREAD_UNIT,
    RISKY_OPTION,
    UNKNOWN_OPTION,
)
from etcdpilot.model.etcd.etcd_options import BY_NAME, available, nearest
from etcdpilot.model.etcd.etcd_values import meant_value, why_not_meant
from etcdpilot.model.etcd.peer_urls import EVERY_ADDRESS
from etcdpilot.model.etcd.versions import PATTERN, Version
from etcdpilot.model.reports.evidence import active_alarms

FATAL = (Correction.FLAG_AND_VARIABLE, Correction.LONG_DASH, Correction.BACKSLASH)
TIMERS = ("heartbeat-interval", "election-timeout")  # each limits the other


def releases_of(member: MemberComparison) -> Releases:
    """An etcd that refuses a flag logs no version. It is one of those that lack the flag."""
    named = member.crash.values if member.crash and "not defined" in member.crash.line else ()
    lacking = [x for x in EVERY_LINE if any(n in BY_NAME and not available(n, x) for n in named)]
    statuses = statuses_of(member.evidence)
    status = statuses.get(member.name)
    version = status.version if status else member.view.log.version
    version = version or next((each.version for each in statuses.values()), "")
    if lacking:
        return (lacking[-1],)
    return (Version.parse(version),) if PATTERN.fullmatch(version) else EVERY_LINE


def lint_mistakes(member: MemberComparison) -> Iterator[Mistake]:
    files, releases = MemberFiles(member.installed.files), releases_of(member)
    settings = [each for start in files.texts.starts for each in start.settings]
    for finding in service_findings(files.texts, releases):
        place = finding.place
        if not (finding.severity.is_bad or finding.rule in (UNKNOWN_OPTION, BAD_OPTION_VALUE)):
            continue
        is_well = member.crash is None and not active_alarms(member.evidence)
        if is_well and place.document.name.startswith(OF_PACKAGES):
            continue
        what = f"{place.document.name}:{place.line}: {finding.option} {finding.what}."
        has_failed = member.crash is not None or member.may_have_crashed
        has_failed = has_failed or prevents_start(finding, member)
        is_cause = has_failed and finding.severity.is_bad and finding.rule != RISKY_OPTION
        is_guess = finding.rule == CONFLICTING_OPTIONS and not finding.correction
        mistake = Mistake(finding.rule, what, finding.why, {}, is_cause, is_guess, finding)
        setting = next((each for each in settings if each.place.touches(place)), None)
        name = setting and nearest(setting.option, releases[-1])
        if setting and finding.rule == BAD_OPTION_VALUE and setting.option in BY_NAME:
            name = setting.option  # it may have a newer name too
        if setting and name:
            is_ignored = (
                files.in_force is not files.launch and setting.source is not SettingSource.CONFIG
            )
            mistake = of_option(mistake, finding, replace(setting, option=name), member, is_ignored)
        if finding.rule == UNKNOWN_OPTION and setting and not finding.edits and is_cause:
            mistake = replace(mistake, changes={setting.option: None, **mistake.changes})
        yield mistake


def prevents_start(finding: LintFinding, member: MemberComparison) -> bool:
    """Tell whether the mistake keeps a stopped member down, although no log of etcd shows it."""
    if member.view.examination.runs is not False:
        return False
    if member.has_broken_unit:
        return finding.rule == MISREAD_UNIT
    is_unlogged = not member.view.log.version  # under nohup, 3.4 writes to the journal instead
    return finding.correction in FATAL or (is_unlogged and finding.rule == BAD_OPTION_VALUE)


def of_option(
    mistake: Mistake,
    finding: LintFinding,
    meant: Setting,
    member: MemberComparison,
    is_ignored: bool,
) -> Mistake:
    """Add what the other views know of the option. `is_ignored`: a configuration file hides it."""
    name, option = meant.option, BY_NAME[meant.option]
    is_lost = not member.options.get(name)
    is_unread = option.bootstrap and member.data.has_wal and finding.rule == CONFLICTING_OPTIONS
    is_cause = mistake.is_cause and not is_unread and (not is_ignored or bool(finding.correction))
    is_cause |= is_lost and option.owned and (member.fails or option.name.endswith("client-urls"))
    is_cause |= name == "listen-peer-urls" and member.is_deaf_to_peers
    is_cause |= name == "quota-backend-bytes" and bool(active_alarms(member.evidence))
    is_cause |= bool(why_not_meant(name, member.value(name)))
    mistake = replace(mistake, is_cause=is_cause)
    if name == "initial-advertise-peer-urls" and is_outdated_list(finding, member):
        first_peers = {"initial-cluster": member.first_peers_at(member.value(name))}
        return replace(mistake, changes=first_peers, linted=replace(finding, edits=()))
    has_data = member.installed.data in member.seen.data_folders
    has_data |= member.seen.has_failed or member.seen.is_skipped
    moves_data = has_data and name in ("data-dir", "wal-dir") and meant.value != member.value(name)
    if (name in DESTRUCTIVE and finding.rule != BAD_OPTION_VALUE) or moves_data:
        return replace(
            mistake, is_cause=is_cause and not is_lost, linted=replace(finding, edits=())
        )
    is_hidden = is_ignored and finding.rule == MISPLACED_OPTION
    if meant.value and (is_hidden or (is_lost and name == "data-dir" and not finding.edits)):
        return replace(mistake, changes={name: meant.value}, is_guess=not is_lost)
    if finding.rule not in (BAD_OPTION_VALUE, CONFLICTING_OPTIONS) or (
        finding.correction and finding.edits
    ):
        return mistake
    if name == "advertise-client-urls" and (outer := with_outer_address(member)):
        return replace(mistake, changes={name: outer}, linted=replace(finding, edits=()))
    for suspect in TIMERS if name in TIMERS else (name,):
        for right, why in right_values(suspect, member):
            linted, changes = replace(finding, edits=()), {suspect: right or None}
            return replace(
                mistake, why=why or mistake.why, changes=changes, is_guess=False, linted=linted
            )
    if why_not_meant(name, member.value(name)):  # a number alone does not tell its unit
        changes = {name: meant_value(option, member.value(name))}
        return replace(mistake, changes=changes, is_guess=True, linted=replace(finding, edits=()))
    if not finding.edits and (name in DESTRUCTIVE or not option.owned):
        return replace(mistake, changes={name: None}, is_guess=True)
    return mistake


def with_outer_address(member: MemberComparison) -> str:
    """Put the address of its host in the place of an advertised 0.0.0.0."""
    urls, engine = member.urls("advertise-client-urls"), member.installed.engine
    address = "" if engine and engine.address is not None else member.installed.outer_address
    if not (address and any(each.host in EVERY_ADDRESS for each in urls)):
        return ""
    return ",".join(str(replace(x, host=address) if x.host in EVERY_ADDRESS else x) for x in urls)


def is_outdated_list(finding: LintFinding, member: MemberComparison) -> bool:
    """Tell whether the member list confirms its peer URL against its `initial-cluster`."""
    is_confirmed = member.entry is not None and member.entry.is_at(member.installed.peer_urls)
    return finding.rule == CONFLICTING_OPTIONS and is_confirmed and member.is_listed_elsewhere


def right_values(name: str, member: MemberComparison) -> Iterator[tuple[str, str]]:
    """Yield what evidence determines in the place of a wrong value, the best first, and why."""
    own, usual, former = member.options.get(name), member.agreed(name), member.former(name)
    if usual is not None and usual != member.value(name):
        yield usual, ""
    if own is None or name in (*DESTRUCTIVE, "initial-cluster-state") or BY_NAME[name].secret:
        return
    meant = None if why_not_meant(name, own) else meant_value(BY_NAME[name], own)
    if meant is not None and (meant != own if own else not BY_NAME[name].owned or name in TIMERS):
        yield meant, ""
    if former is not None and former != own:
        yield former, f"It has last served with {former or 'the default'}, as its journal shows."
