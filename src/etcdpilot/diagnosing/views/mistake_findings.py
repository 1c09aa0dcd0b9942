"""Turns the mistakes of each member into findings, and puts causes before their consequences."""

import re
from collections.abc import Iterator, Mapping, Sequence
from copy import replace
from itertools import product

from etcdpilot.diagnosing.cluster_state import CLUSTER, OUTAGES, is_on, working_names
from etcdpilot.diagnosing.faults.start_faults import failed_members, running_name, view_of
from etcdpilot.diagnosing.views import comparisons, whole_files
from etcdpilot.diagnosing.views.comparisons import ADVERTISED, kept_out_by, loopback_finding
from etcdpilot.diagnosing.views.member_mistakes import (
    LISTENING,
    MemberComparison,
    Mistake,
    acquainted,
)
from etcdpilot.diagnosing.views.next_start import fatal_changes, restart_error, risks_on_host
from etcdpilot.diagnosing.wording.option_edits import (
    change_options,
    file_edits,
    target_of,
    with_edits,
    with_same_data,
)
from etcdpilot.lint.texts import compatible
from etcdpilot.model.advice import Act, Advice, Command, instruct
from etcdpilot.model.code_names import (
    BAD_OPTION_VALUE,
    CONFIGURATION_NOT_LOADED,
    CONFLICTING_OPTIONS,
    CONTRADICTING_OPTION,
    DATA_PREFIX,
    LINT_PREFIX,
    NEXT_START_FAILS,
    RISKY_OPTION,
)
from etcdpilot.model.edits import MemberEdit, ServiceEdit
from etcdpilot.model.etcd.peer_urls import EVERY_ADDRESS
from etcdpilot.model.facts import Fix
from etcdpilot.model.findings import Finding, Severity
from etcdpilot.model.reports.evidence import ClusterEvidence
from etcdpilot.model.reports.starts import StartFault
from etcdpilot.model.sentences import clean, listed

ABOUT_VALUES = (BAD_OPTION_VALUE, CONFLICTING_OPTIONS, RISKY_OPTION)

Mistakes = Mapping[MemberComparison, list[Mistake]]
RULES = (comparisons.wrong_urls, comparisons.wrong_bootstrap, comparisons.unlike_the_others)


def with_mistakes(found: list[Finding], evidence: ClusterEvidence) -> list[Finding]:
    """A cause is as severe as the worst finding. If its cure is certain, other advice waits."""
    worst = Severity.worst((Severity.ERROR, *(x.severity for x in found)))
    members, causes = views_of(evidence), []
    if shared := shared_name(members, worst):
        return [shared, *(waiting_for(shared, x) if x.severity.is_bad else x for x in found)]
    if not all(each.state.works for each in members) and (
        apart := with_loopback(found, members, worst)
    ):
        return apart
    own_mistakes = all_mistakes(members)
    for member in members:
        if member.view.examination.is_detached:
            continue  # every edit implies a restart, and only its process has its data
        if member.view.examination.resume:
            continue  # that explains why it does not work
        mistakes = own_mistakes[member]
        if of_container := container_mistake(member, mistakes):
            mistakes = [of_container]
            found = [x for x in found if (x.rule, x.where) != (of_container.rule, member.name)]
        has_cause = any(each.is_cause for each in mistakes)
        fatal = list(fatal_changes(member)) if member.state.works else []
        if fatal and not has_cause:
            found = [*found, failing_next_start(member, fatal)]
            continue
        # The restart that cures the cause would meet these too.
        mistakes = [*mistakes, *(x for x in fatal if is_uncorrected(x, mistakes))]
        if not mistakes:
            continue
        severity = worst if mistakes[0].is_cause else Severity.WARNING
        what = clean(" ".join(dict.fromkeys(each.what for each in mistakes)))
        why = clean(" ".join(dict.fromkeys(each.why for each in mistakes if each.why)))
        remedy = Fix(of_container.todo) if of_container else remedy_for(member, mistakes)
        own = Finding(mistakes[0].rule, severity, member.name, what, why).with_fix(remedy)
        if not (of_container or member.is_cured_by(mistakes)):
            found = [*found, own]  # the fatal line stays first, and keeps its advice
            continue
        causes.append(own)
        if own.facts.edits and not own.facts.is_guess:
            names = (member.name, member.view.name if member.view.has_examination else "")
            found = [
                waiting_for(own, x)
                if x.severity.is_bad and (x.where in names or x.rule in OUTAGES)
                else x
                for x in found
            ]
    return [*causes, *found]


def is_uncorrected(mistake: Mistake, others: Sequence[Mistake]) -> bool:
    changed = {name for each in others for name in each.changes}
    option = mistake.linted.option.lower().replace("_", "-") if mistake.linted else ""
    names = {*mistake.changes, option.removeprefix("etcd-").lstrip("-")}
    return changed.isdisjoint(names) and all(each.what != mistake.what for each in others)


def all_mistakes(members: Sequence[MemberComparison]) -> Mapping[MemberComparison, list[Mistake]]:
    mistakes = {x: [*unset_variables(x), *mistakes_of(x)] for x in members}
    mistakes = with_shared_causes(mistakes)
    if not any(each.changes for own in mistakes.values() for each in own):
        return mistakes
    return checked_together(mistakes)


def with_shared_causes(
    mistakes: dict[MemberComparison, list[Mistake]],
) -> dict[MemberComparison, list[Mistake]]:
    """Count a line that stops one member as a cause for each other one that has it and is unwell.

    A member that crash-loops is seen at a random moment, so its log may not end with the crash.
    """

    def kind_of(mistake: Mistake) -> tuple[str, ...]:
        return (mistake.rule, mistake.linted.option, mistake.linted.what) if mistake.linted else ()

    fatal = {kind_of(each) for own in mistakes.values() for each in own if each.is_cause} - {()}
    shared = dict(mistakes)
    for member, own in mistakes.items():
        is_well = member.state.works and not member.view.failure
        if is_well or any(each.is_cause for each in own):
            continue
        if causes := [replace(each, is_cause=True) for each in own if kind_of(each) in fatal]:
            shared[member] = causes
    return shared


def with_loopback(
    found: list[Finding], members: Sequence[MemberComparison], severity: Severity
) -> list[Finding]:
    """Put loopback peer URLs first, or return nothing if they keep no member out.

    Advice for the members that are kept out waits, because it would be made from these URLs.
    """
    causes, waiting = [], set[str]()
    for member in sorted(members, key=lambda each: each.installed.name):
        if outside := kept_out_by(member):
            causes.append(loopback_finding(member, outside, severity))
            waiting.update(each.name for each in outside)
    if not causes:
        return []
    reported = {(each.rule, each.where) for each in causes}
    rest = [each for each in found if (each.rule, each.where) not in reported]
    return causes + [
        waiting_for(causes[0], x) if x.severity.is_bad and x.where in waiting else x for x in rest
    ]


def failing_next_start(member: MemberComparison, mistakes: Sequence[Mistake]) -> Finding:
    what = " ".join(("Its next start would fail.", *dict.fromkeys(x.what for x in mistakes)))
    whys = dict.fromkeys(each.why for each in mistakes if each.why)
    why = " ".join(("Its files have changed since it started.", *whys))
    return restart_error(NEXT_START_FAILS, member.name, what, why, remedy_for(member, mistakes))


def with_restart_risks(found: list[Finding], evidence: ClusterEvidence) -> list[Finding]:
    """Add what the hosts of working members show. Advice that would restart them waits."""
    working = working_names(evidence)
    working -= {x.name for x in failed_members(evidence) if x.must_keep_running}
    for member in evidence.installed:
        name = running_name(member, evidence)
        if name not in working:
            continue
        for risk in (replace(each, where=name) for each in risks_on_host(member)):
            found = [*(after_risk(risk, each) for each in found), risk]
    return found


def after_risk(risk: Finding, finding: Finding) -> Finding:
    is_about_options = finding.rule.startswith(
        (CONTRADICTING_OPTION, CONFIGURATION_NOT_LOADED, LINT_PREFIX)
    )
    is_lesser = risk.severity.is_bad and not finding.severity.is_bad
    if finding.where == risk.where and is_about_options and is_lesser:
        return waiting_for(risk, finding)
    return finding


def waiting_for(cause: Finding, consequence: Finding) -> Finding:
    wait = f"First correct the cause, {cause.rule}. Then run: " + Command("doctor")
    if consequence.rule.startswith(DATA_PREFIX):  # it may be a second fault
        return consequence.instead(wait)
    return consequence.because_of(cause, wait)


def shared_name(members: Sequence[MemberComparison], severity: Severity) -> Finding | None:
    """Report founders with one name, as from a template with the host name. Offer distinct ones."""
    urls = [each.value("initial-advertise-peer-urls") for each in members]
    first_peers = {(name, str(url)) for each in members for name, url in each.first_peers}
    is_new = all(each.crash and each.view.is_empty for each in members)
    is_shared = len(set(urls)) > 1 and {(members[0].name, x) for x in urls} <= first_peers
    if not (is_new and is_shared):
        return None
    names = {url: f"{name}-{n}" for n, (name, url) in enumerate(sorted(first_peers), 1)}
    cluster = ",".join(f"{name}={url}" for url, name in names.items())
    remedies = []
    for member, url in zip(members, urls, strict=True):
        changes = {"name": names[url], "initial-cluster": cluster}
        remedies.append(remedy_for(member, [Mistake("CLU-070", "", "", changes, is_guess=True)]))
    if len(urls) < len(names):
        remedies = [Fix("Give each its own name, or run this again with the hosts of all.")]
    hosts = listed(each.installed.host or each.installed.where for each in members)
    what = clean(f"{len(members)} members have the same `name`, {members[0].name}: on {hosts}.")
    why = "etcd takes them for one member with several peer URLs. None has data yet."
    return Finding("CLU-070", severity, CLUSTER, what, why).with_fix(Fix(*remedies))


def container_mistake(member: MemberComparison, of_options: Sequence[Mistake]) -> Mistake | None:
    if member.installed.engine is None:
        return None
    from etcdpilot.diagnosing.views.container_causes import ContainerCauses

    causes = ContainerCauses(member, member.installed.engine)
    is_misread = any(each.is_cause and each.linted for each in of_options)
    own = (*causes.before_options(), *(() if is_misread else causes.after_options()))
    has_cause = any(each.is_cause for each in (*own, *of_options))
    return next((each for each in own if each.is_cause or not has_cause), None)


def views_of(evidence: ClusterEvidence) -> list[MemberComparison]:
    """Leave out those whose options are not all known, or are meant for an unknown container."""
    failed = {id(each.installed): each for each in failed_members(evidence)}
    members = [
        MemberComparison(
            each, failed.get(id(each)) or view_of(each.name, None, each, evidence), evidence
        )
        for each in evidence.installed
        if each.files and "etcd" in (each.program or "etcd")
    ]
    acquainted([each for each in members if not each.installed.has_unknown_options])
    return [x for x in members if not x.installed.has_unknown_options or x.has_broken_unit]


def mistakes_of(member: MemberComparison) -> list[Mistake]:
    """Return the first kind of causes, or else all warnings. Values mean nothing as long as etcd
    misreads lines, and another view corrects a value better than `lint` can."""
    linted = []
    if not member.has_proven_files:  # importing `lint` would slow down every healthy run
        from etcdpilot.diagnosing.views.lint_mistakes import lint_mistakes

        linted = list(lint_mistakes(member))
    if member.installed.has_unknown_options:
        return [each for each in linted if each.is_cause]
    misread = [x for x in linted if x.rule not in ABOUT_VALUES or not member.options]
    rules = (
        comparisons.data_beside,
        unresolved_names,
        *RULES,
        comparisons.wrong_key_pairs,
        comparisons.missing_ca,
    )
    is_read = member.options and "config-file" not in member.options
    compared = [each for rule in rules for each in rule(member)] if is_read else []
    outdated = list(comparisons.not_in_force(member))
    lost = list(whole_files.without_options(member))
    if lost and member.works_by_former_files:
        return []  # `fatal_changes` reports it
    mended = [each for each in (*lost, *whole_files.open_quotes(member)) if each.edits]
    mended += misresolved_localhost(member)
    for kind in (mended, misread, lost, compared, whole_files.lost_ca(member), linted, outdated):
        if causes := [each for each in kind if each.is_cause]:
            return causes
    return [*outdated, *(linted or compared)]


def remedy_for(member: MemberComparison, mistakes: Sequence[Mistake]) -> Fix:
    """Every edit implies a start, which a member that has lost its data must not get unasked."""
    from etcdpilot.lint.installed_files import MemberFiles

    installed = member.installed
    changes = {name: value for each in mistakes for name, value in each.changes.items()}
    changes = member.with_own_entry(changes)
    if member.others and is_on(member.options, "force-new-cluster"):
        changes["force-new-cluster"] = None  # with it, the restart would leave the others
    linted = compatible(each.linted for each in mistakes if each.linted)
    files = MemberFiles(installed.files).with_edits([x for each in linted for x in each.edits])
    changed = files.with_options(changes)
    if changed is None:
        return change_options(installed, changes, is_guess=True)
    finds_data = changed.in_force and changed.in_force.value("data-dir") in member.seen.data_folders
    is_empty = StartFault.LOST_DATA in member.faults and not finds_data
    is_guess = is_empty or any(each.is_guess or not each.is_cause for each in mistakes)
    corrected = with_same_data(installed, changed.files)
    edits: list[MemberEdit] = list(file_edits(installed, corrected, is_guess=is_guess))
    edits += (replace(edit, is_guess=is_guess) for each in mistakes for edit in each.edits)
    by_hand: list[Advice | Fix] = [
        x.linted.remedy for x in mistakes if x.linted and not (x.changes or x.linted.edits)
    ]
    by_hand += [each.todo for each in mistakes if not (edits and each.changes)]
    remedy = Fix("Check first that this is what you meant." if is_guess else "", *edits, *by_hand)
    if is_empty:
        return Fix(remedy, "Do not start it yet: it has no data.")
    if installed.engine:
        lead = "Then, one member at a time:" if remedy else "Recreate one member at a time:"
        return Fix(remedy, lead, with_edits(installed.engine, edits))
    if installed.manager.is_outside_systemd:
        return Fix(remedy, "Restart one member at a time:", installed.manager.with_changes)
    if not installed.log.unit or not (edits or mistakes[0].rule == CONFIGURATION_NOT_LOADED):
        return remedy or Fix(instruct("Correct the file, and restart the member.", Act.RESTART))
    careful = (
        instruct("Restart one member at a time, and only while the others work.", Act.RESTART)
        if member.state.works
        else ""
    )
    if careful and "data-dir" in changes and member.agreed("data-dir") == member.value("data-dir"):
        careful = instruct(
            "Stop all members before you start the first: the two histories must not meet.",
            Act.STOP_ALL,
        )
    return Fix(
        remedy, careful, ServiceEdit(target_of(installed), installed.log.unit, is_guess=is_guess)
    )


# Finds what a member lacks outside of its options: variables and DNS.


def unset_variables(member: MemberComparison) -> Iterator[Mistake]:
    names = member.installed.unset_variables
    if names and member.faults & {StartFault.OPTION, StartFault.UNKNOWN}:
        what = f"`ExecStart` uses variables that its unit does not set: {listed(names)}."
        why = "systemd replaces them with nothing. It does not see the variables of your shell."
        todo = f"Set them with `Environment=` in {member.installed.files[0].path}."
        yield Mistake("CLU-070", what, why, todo=f"{todo} Reload systemd, and start the member.")


def unresolved_names(member: MemberComparison) -> Iterator[Mistake]:
    """Offer no edit: members call the names in their data, whatever their options say."""
    peers = {each.peer_url.host for each in (member, *member.others)}
    lines = (x.example for x in member.evidence.events if x.member == member.name and not x.is_over)
    logged = re.findall(r"dial tcp: lookup ([\w.-]+)", "\n".join(lines))
    names = tuple(sorted(peers & {*member.seen.unresolved, *logged}))
    is_in_container = member.installed.engine  # there, a name is gone while its container is down
    if names and member.fails and not (member.crash or is_in_container):
        what = f"Names in the peer URLs do not resolve on its host: {listed(names)}."
        todo = "Add the names of all members to DNS, or to /etc/hosts on each of their hosts."
        yield Mistake("CLU-070", what, "The members call each other by these names.", todo=todo)


def misresolved_localhost(member: MemberComparison) -> Iterator[Mistake]:
    """Report why etcd binds an address that no option has. It listens on no other name."""
    address = member.unbound.rpartition(":")[0].strip("[]")
    if address not in member.seen.resolved.get("localhost", "").split() or address == "127.0.0.1":
        return
    changes = {
        name: urls.replace("//localhost:", "//127.0.0.1:")
        for name, urls in ((each, member.value(each)) for each in LISTENING)
        if "//localhost:" in urls
    }
    what = f"`localhost` resolves to {address} on its host, where etcd cannot listen."
    yield Mistake("CLU-070", what, "/etc/hosts should map it to 127.0.0.1.", changes)


# Checks the corrections of all members together, on the options that they would have afterwards.
#
# Each rule looks at one member and one option. Its correction is offered only if it collides with
# no other member, and if no rule would take it back at the next look.


def checked_together(mistakes: Mistakes) -> Mistakes:
    """Keep each mistake, but drop the corrections with which the cluster would not work."""
    afterwards = acquainted([corrected(member, own) for member, own in mistakes.items()])
    checked = {}
    for (member, own), after in zip(mistakes.items(), afterwards, strict=True):
        conflicts = dict((*collisions(after), *reversals(member, after)))
        checked[member] = [without_conflicts(each, conflicts) for each in own]
    return checked


def corrected(member: MemberComparison, mistakes: list[Mistake]) -> MemberComparison:
    changes = {name: value for each in mistakes for name, value in each.changes.items()}
    options = {name: x for name, x in {**member.options, **changes}.items() if x is not None}
    return MemberComparison(
        replace(member.installed, options=options), member.view, member.evidence
    )


def collisions(member: MemberComparison) -> Iterator[tuple[str, str]]:
    """Yield the options that would keep it from working with another member, and why."""
    urls = member.urls(ADVERTISED)
    if comparisons.is_local(member.value(ADVERTISED)) and member.remote_peers:
        yield ADVERTISED, "members on other hosts could not reach it"
    for other in member.others:
        if other.installed.name == member.installed.name:
            yield "name", "another member would have the same name"
        if any(each in other.urls(ADVERTISED) and not each.is_loopback for each in urls):
            yield ADVERTISED, f"{other.name} would have the same peer URL"
        if other.installed.host != member.installed.host:
            continue
        if not (member.uses_host_network and other.uses_host_network):
            continue
        taken = [url for option in LISTENING for url in other.urls(option)]
        for option in LISTENING:
            for own, theirs in product(member.urls(option), taken):
                hosts = {own.host, theirs.host}
                if own.port == theirs.port and (len(hosts) == 1 or hosts & {*EVERY_ADDRESS}):
                    yield option, f"{other.name} listens on port {own.port} of the same host"


def reversals(before: MemberComparison, after: MemberComparison) -> Iterator[tuple[str, str]]:
    """Yield the options that the next look would set back."""
    if before.options == after.options:
        return
    for rule in RULES:
        for mistake in rule(after):
            for name, value in mistake.changes.items():
                if value == before.options.get(name) != after.options.get(name):
                    yield name, "the other options and members would contradict it"


def without_conflicts(mistake: Mistake, conflicts: Mapping[str, str]) -> Mistake:
    for name, value in mistake.changes.items():
        if name in conflicts:
            todo = f"Choose `{name}` yourself. With {value or 'its default'}, {conflicts[name]}."
            return replace(mistake, changes={}, todo=todo)
    return mistake
