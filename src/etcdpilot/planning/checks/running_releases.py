"""Finds out which release each member runs, or last ran.

A stopped member starts with its last release. Only then it gets another one, after the necessary
checks, because a new release may reject or damage the data.
"""

from collections.abc import Iterator
from copy import replace

from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.etcd.etcd_options import available, option, translated
from etcdpilot.model.etcd.releases import fits_data
from etcdpilot.model.etcd.versions import Version
from etcdpilot.model.knowledge import Known
from etcdpilot.model.member_refs import MemberRole, plain_name, role_of
from etcdpilot.model.plans.plans import PlanningInput, Refusal
from etcdpilot.model.spec.cluster_spec import ClusterSpec, Directory, MemberSpec
from etcdpilot.model.spec.host_files import FileSpec
from etcdpilot.model.state.membership import MemberState
from etcdpilot.model.state.observation import Observation
from etcdpilot.model.state.recorded_state import LastRun
from etcdpilot.planning.checks.adopted_checks import has_wrong_binary, is_as_found, is_unfit_release
from etcdpilot.platforms.member_files import wanted_files
from etcdpilot.platforms.platform_registry import platform_of


def last_run_of(inputs: PlanningInput, name: str) -> LastRun | None:
    """Return the etcd release with which this member last ran, or None if that is unknown.

    If the recorded release cannot read its data and the cluster file's can, the latter is taken.
    """
    run = recorded_run(inputs, name)
    if run and inputs.wanted.version and is_unfit_release(inputs, name, str(run.release)):
        return replace(run, release=inputs.wanted.version)
    return run


def recorded_run(inputs: PlanningInput, name: str) -> LastRun | None:
    """Look up a member's last run in its host's marker, or failing that in the state.

    Without either, the installed binary is taken. Returns None if that is unknown too.
    """
    host = inputs.observed.reachable.get(name)
    if host and isinstance(host.marker, Known) and host.marker.value.last_run:
        return host.marker.value.last_run
    run = dict(inputs.recorded.last_runs).get(name)
    if run is not None or host is None or not isinstance(host.binary, Known):
        return run
    selected = (platform_of(inputs.wanted).binaries_in(file.text) for file in host.files)
    return LastRun(host.binary.value, programs=next(filter(None, selected), ""))


def running_releases(observed: Observation) -> dict[str, Version]:
    """Return the etcd release of each member that answers, even at an earlier address."""
    running = {}
    for name, status in observed.etcd.answers.items():
        if status.version:
            member = plain_name(name) if role_of(name) is MemberRole.EARLIER else name
            running[member] = Version.parse(status.version)
    return running


def releases(inputs: PlanningInput) -> dict[str, Version]:
    """Return each member's etcd release: the one that it reports, or its last one if it is down.

    Of those that are down, only the cluster file's members with a known last release are included.
    """
    known = running_releases(inputs.observed)
    for name, state in inputs.observed.membership.states:
        if name not in known and name in inputs.wanted.names and state is MemberState.DOWN:
            run = last_run_of(inputs, name)
            if run is not None:
                known[name] = run.release
    return known


def behind(inputs: PlanningInput) -> dict[str, LastRun]:
    """Return the last runs of the stopped members whose release differs from the cluster file.

    Members on unreachable hosts are left out, and so are adopted ones that still have their own
    files.
    """
    wanted = inputs.wanted
    runs = {}
    for member, host in inputs.observed.with_hosts(wanted.members):
        is_down = inputs.observed.membership.is_down(member.name)
        if not is_down or is_as_found(wanted, host):
            continue
        run = last_run_of(inputs, member.name)
        if run is not None and wanted.version is not None and run.release != wanted.version:
            runs[member.name] = run
    return runs


def as_it_was(wanted: ClusterSpec, name: str, run: LastRun) -> ClusterSpec:
    """Return the cluster spec with this member's last release, and only options that it has."""
    member = platform_of(wanted).as_last_run(wanted.member(name), run)
    before = replace(member, options=options_for(member, run.release))
    members = tuple(before if each.name == name else each for each in wanted.members)
    return replace(wanted, version=run.release, members=members)


def files_as_they_were(name: str, run: LastRun, inputs: PlanningInput) -> tuple[FileSpec, ...]:
    """Render the files with which a member can start once more with its last release."""
    before = as_it_was(inputs.wanted, name, run)
    return wanted_files(before, before.member(name), inputs.recorded)


def options_for(member: MemberSpec, release: Version) -> tuple[tuple[str, str], ...]:
    """Translate a member's etcd options for this release, and drop those that it lacks."""
    worded = translated(dict(member.options), release)
    return tuple(
        (name, value)
        for name, value in worded.items()
        if option(name) is None or available(name, release)
    )


def overwritten_release_refusals(inputs: PlanningInput) -> Iterator[Refusal]:
    """Refuse if neither an adopted member nor the cluster file has the release of its data."""
    wanted = inputs.wanted
    for name, data in inputs.observed.stored:
        has_release = fits_data(data.own_release, data.version) or has_wrong_binary(inputs, name)
        if not has_release and is_as_found(wanted, inputs.observed.reachable[name]):
            run = recorded_run(inputs, name)
            is_known = run and str(run.release).startswith(f"{data.version}.")
            release = run.release if run and is_known else data.version
            directory = "--etcd-dir DIR" if isinstance(wanted.source, Directory) else ""
            back = wanted.manager.way_to(Command("upgrade {}", release).plus(directory))
            what = f"{name} has etcd {data.own_release}, which cannot use data of {data.version}."
            why = f"It must start with the release of its data before it gets {wanted.version}."
            yield Refusal(what, why, Remedy("Install that first:", back), "I19")


def missing_release_refusals(inputs: PlanningInput) -> Iterator[Refusal]:
    """Refuse if a stopped member must start with its last release, whose binary is gone.

    If etcdpilot installs the binaries, this concerns only adopted members without a quorum.
    """
    if inputs.wanted.abilities.installs_binaries and not inputs.has_quorum:
        yield from overwritten_release_refusals(inputs)
    if not inputs.wanted.abilities.runs_binaries_in_place:
        return
    for name, run in behind(inputs).items():
        host = inputs.observed.reachable[name]
        if not host.runs and host.binary != Known(run.release):
            yield Refusal(
                f"{name} last ran etcd {run.release}, which is not in {run.programs or 'its directory'} any more.",
                f"It must start once more with that release before it is upgraded to {inputs.wanted.version}.",
                Remedy(
                    f"Go back to etcd {run.release}:",
                    inputs.wanted.manager.way_to(Command("upgrade {}", run.release)),
                    "Then upgrade:",
                    inputs.wanted.manager.way_to(Command("upgrade {}", inputs.wanted.version)),
                ),
                "I19",
                members=(name,),
            )
            return
