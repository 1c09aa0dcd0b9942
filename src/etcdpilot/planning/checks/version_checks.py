"""Plans upgrades and downgrades, and refuses those that etcd does not support.

Members only work with those of the next minor release. Sources: etcd's upgrade guides, and tests
with each release.
"""

from collections.abc import Callable, Iterator

from etcdpilot.model.advice import Advice, Command, Remedy
from etcdpilot.model.etcd.releases import (
    NEWEST_KNOWN,
    OLDEST_LINE,
    OLDEST_TO_UPGRADE,
    RECOMMENDED,
    Line,
    newest_of,
    refusals_as_upgrade_target,
)
from etcdpilot.model.etcd.v2_api import (
    COST_OF_DEFAULT,
    COST_OF_REMOVAL,
    REMOVED,
    loses_v2,
    serves_v2,
)
from etcdpilot.model.etcd.versions import Version
from etcdpilot.model.knowledge import Known
from etcdpilot.model.next_step import USE_REPAIR
from etcdpilot.model.plans.plans import PlanningInput, Refusal
from etcdpilot.model.sentences import listed
from etcdpilot.model.spec.cluster_spec import ClusterSpec, Directory
from etcdpilot.model.state.member_ways import UpgradeFirst
from etcdpilot.model.state.membership import MemberState
from etcdpilot.model.state.observation import Observation
from etcdpilot.model.state.recorded_state import LastRun
from etcdpilot.model.steps.release_steps import (
    CancelDowngrade,
    CheckOldRelease,
    CheckStoredMembership,
    EnableDowngrade,
    SaveRaftSnapshots,
)
from etcdpilot.model.steps.step_facts import Trait, hosts_with_trait
from etcdpilot.model.steps.steps import InstallBinaries, SaveSnapshot, Step
from etcdpilot.planning.checks.adopted_checks import is_as_found
from etcdpilot.planning.checks.running_releases import missing_release_refusals, releases
from etcdpilot.rendering.process_options import options_in_force

# For a line: the release that all members need before they leave it for the next, and why.
LEAVE_FROM = {
    (3, 5): (
        Version(3, 5, 32),
        "With data of releases before {}, etcd 3.6 can bring back removed members and old learners.",
    ),
    (3, 6): (
        Version(3, 6, 11),
        "etcd requires {} or newer on all members: earlier releases may not work beside 3.7.",
    ),
}
FIRST_WITH_DOWNGRADE = (3, 6)


def install_steps(
    wanted: ClusterSpec, observed: Observation, had: dict[str, LastRun] | None = None
) -> Iterator[InstallBinaries]:
    """Yield the steps that install etcd on the hosts of stopped or new members that lack it.

    Members in `had` get their last release, and all others the wanted one.
    """
    if not wanted.abilities.installs_binaries or wanted.version is None:
        return
    lacking: dict[Version, list[str]] = {}
    for name, host in observed.reachable.items():
        release = had[name].release if had and name in had else wanted.version
        runs = isinstance(observed.etcd.members, Known) and not observed.membership.is_down(name)
        # The source may lack the last release, so the binary of an adopted member serves once more.
        has_last_release = release != wanted.version and host.binary == Known(release)
        if is_as_found(wanted, host) or has_last_release:
            continue
        if name in wanted.names and not host.has_installed(release) and not runs:
            lacking.setdefault(release, []).append(name)
    for release, names in sorted(lacking.items()):
        yield InstallBinaries(tuple(names), str(release))


def preparing_steps(
    wanted: ClusterSpec, observed: Observation, reasons: dict[str, str], now: dict[str, Version]
) -> Iterator[Step]:
    """Yield the steps before the first member changes its release: a snapshot, and data checks.

    A downgrade is also enabled or cancelled here. `reasons` names the members that restart, and
    `now` has the releases that they run by then. Those that already have the new one, after an
    interruption, are not checked again.
    """
    yield from cancelling_steps(wanted, observed, now)
    now = {name: version for name, version in now.items() if name in wanted.names}
    if wanted.version is None or not any(
        now[name] != wanted.version for name in reasons if name in now
    ):
        return
    oldest = min(now.values())
    if oldest.line < OLDEST_LINE and oldest.line < wanted.version.line:
        yield CheckOldRelease(str(oldest))
    yield SaveSnapshot(because=f"the members go from {oldest} to {wanted.version}")
    older = tuple(sorted(name for name, version in now.items() if version.line < (3, 6)))
    if older and wanted.version.line >= (3, 6):
        yield CheckStoredMembership(older)
    late = tuple(sorted(name for name, version in now.items() if version.line < (3, 7)))
    if late and wanted.version.line >= (3, 7):
        yield SaveRaftSnapshots(late)
    if wanted.version.line < min(version.line for version in now.values()):
        yield EnableDowngrade(f"{wanted.version.major}.{wanted.version.minor}.0")


def cancelling_steps(
    wanted: ClusterSpec, observed: Observation, now: dict[str, Version]
) -> Iterator[CancelDowngrade]:
    """Yield a step that cancels a downgrade, if the cluster file has the newer release again.

    It is also yielded if no member answers and their minor releases differ, which may be due to a
    downgrade. It is never yielded if the file has a release before 3.6.
    """
    answers = list(observed.etcd.answers.values())
    targets = [Version.parse(each.downgrade_target) for each in answers if each.downgrade_target]
    perhaps = not answers and len({version.line for version in now.values()}) > 1
    if wanted.version is None or wanted.version.line < FIRST_WITH_DOWNGRADE:
        return
    if perhaps or any(target.line < wanted.version.line for target in targets):
        yield CancelDowngrade()


def version_refusals(inputs: PlanningInput) -> Iterator[Refusal]:
    """Refuse upgrades and downgrades that etcd does not support, or that can lose data.

    Stopped members count with their last release.
    """
    wanted, observed = inputs.wanted, inputs.observed
    yield from missing_release_refusals(inputs)
    now = releases(inputs)
    target = wanted.version
    if target is None or not now or all(version == target for version in now.values()):
        return
    first, last = min(now.values()), max(now.values())
    if first.line < OLDEST_TO_UPGRADE:
        yield Refusal(
            f"etcdpilot cannot upgrade etcd {first}.",
            "It was not tested with releases before 3.1.",
            Remedy("Upgrade in these steps:", *UpgradeFirst.of(wanted, first).upgrade()),
            "I19",
        )
        return
    for why in refusals_as_upgrade_target(target, first.line):
        advised = RECOMMENDED[max(target.line, OLDEST_LINE)]
        remedy = "Use a recommended release:\n" + command(wanted, advised)
        yield Refusal(f"Changing the members to etcd {target} is not possible.", why, remedy, "I19")
    if target.line > first.line:
        yield from upgrade_refusals(wanted, target, first)
        yield from v2_refusals(inputs, target)
    if target.line < last.line and first.line != target.line:
        yield from downgrade_refusals(wanted, target, last)
    if target.line < last.line:
        yield from joining_refusals(wanted, observed, target)
    yield from out_of_reach_refusals(wanted, observed, now, target)


def processor_refusals(inputs: PlanningInput, steps: tuple[Step, ...]) -> Iterator[Refusal]:
    """Refuse an etcd before 3.5 on a processor on which it would not start without a variable."""
    from etcdpilot.platforms.processor_support import processor_refusal

    wanted = inputs.wanted
    if wanted.version is None or not wanted.abilities.installs_binaries:
        return
    touched = hosts_with_trait(steps, Trait.INSTALLS | Trait.RESTARTS)
    for member, host in inputs.observed.with_hosts(wanted.members):
        if member.name in touched and (refusal := processor_refusal(wanted.version, member, host)):
            yield refusal
            return


def out_of_reach_refusals(
    wanted: ClusterSpec, observed: Observation, now: dict[str, Version], target: Version
) -> Iterator[Refusal]:
    """Refuse to change the minor release while a member is down and its host is unreachable.

    The data of all members is checked or converted before the first one changes.
    """
    out_of_reach = tuple(
        each.name
        for each in wanted.members
        if observed.membership.is_down(each.name) and each.name not in observed.reachable
    )
    if out_of_reach and any(
        version.line != target.line for name, version in now.items() if name not in out_of_reach
    ):
        yield Refusal(
            f"The members cannot be changed to {target} while {listed(out_of_reach)} cannot be reached.",
            "The data of every member must be checked or converted first.",
            USE_REPAIR,
            "I19",
        )


def joining_refusals(
    wanted: ClusterSpec, observed: Observation, target: Version
) -> Iterator[Refusal]:
    """Refuse to add a member during a downgrade, when no new member can start."""
    waiting = (MemberState.ABSENT, MemberState.ADDED)
    for member in wanted.members:
        if observed.membership.state_of(member.name) not in waiting:
            continue
        remove = Remedy(
            "Remove it now, and add it again after the downgrade:",
            Command("member remove {}", member.name),
        )
        finish = Remedy(
            f"Remove {member.name} from the cluster file, and finish the downgrade:",
            Command("apply"),
            "Add the member again afterwards.",
        )
        yield Refusal(
            f"{member.name} cannot join while the cluster is downgraded to {target}.",
            "etcd does not let a new member join during a downgrade.",
            remove if member.retire else finish,
            "I4",
            discards=member.name if member.retire else "",
        )


def command(wanted: ClusterSpec, release: Version) -> Advice:
    """Return the `upgrade` command for this release as advice.

    It has `--etcd-dir DIR` if etcd is installed from a directory, and not run in place there.
    """
    named = isinstance(wanted.source, Directory) and not wanted.abilities.runs_binaries_in_place
    directory = "--etcd-dir DIR" if named else ""
    return wanted.manager.way_to(Command("upgrade {}", release).plus(directory))


def step_to(wanted: ClusterSpec, line: Line, change: str) -> Advice:
    """Advise to upgrade or downgrade to the newest release of this minor `line` first.

    If etcdpilot knows no release of it, the advice is only to go one minor release at a time.
    """
    release = newest_of(line)
    if release is None:
        return f"{change} one minor release at a time. etcdpilot knows no release after {NEWEST_KNOWN}."
    first = f"{change} to {line[0]}.{line[1]} first, then continue:\n"
    return first + command(wanted, release)


def needed_before_next(version: Version) -> Version | None:
    """Return the later patch release that must come before the next minor one, or None."""
    needed, _ = LEAVE_FROM.get(version.line, (version, ""))
    return needed if version < needed else None


def releases_on_the_way(
    first: Version, target: Version, newest: Callable[[Line], Version | None] = newest_of
) -> tuple[Version, ...]:
    """Return the releases that an upgrade from `first` must pass through, ending with `target`.

    `newest` chooses the release to take of each minor line.
    """
    path = []
    while first.major == target.major and first.line < target.line:
        line = first.line if needed_before_next(first) else (first.major, first.minor + 1)
        following = newest(line) if line < target.line else None
        if following is None or following <= first:
            break
        path.append(following)
        first = following
    return (*path, target)


def upgrade_refusals(wanted: ClusterSpec, target: Version, first: Version) -> Iterator[Refusal]:
    """Refuse an upgrade that skips a minor release, or that needs a later patch release first."""
    if target.major != first.major or target.minor - first.minor > 1:
        yield Refusal(
            f"etcd {first} cannot be changed to {target} in one step.",
            "Members can only work with members of the next minor release.",
            step_to(wanted, (first.major, first.minor + 1), "Upgrade"),
            "I19",
        )
    elif needed := needed_before_next(first):
        yield Refusal(
            f"etcd {first} cannot be upgraded to {target} yet.",
            LEAVE_FROM[first.line][1].format(needed),
            f"Upgrade to {needed} or newer first:\n" + command(wanted, RECOMMENDED[first.line]),
            "I20",
        )


def downgrade_refusals(wanted: ClusterSpec, target: Version, last: Version) -> Iterator[Refusal]:
    """Refuse a downgrade from a release before 3.6, or over more than one minor release."""
    if last.line < FIRST_WITH_DOWNGRADE:
        yield Refusal(
            f"etcd {last} cannot be downgraded to {target}.",
            "etcd supports downgrades only from 3.6 on. An older etcd does not start with newer data.",
            "Keep the present release, or restore a snapshot that the older release took.",
            "I19",
        )
    elif target.major != last.major or last.minor - target.minor > 1:
        yield Refusal(
            f"etcd {last} cannot be changed to {target} in one step.",
            "Downgrades go one minor release at a time.",
            step_to(wanted, (last.major, last.minor - 1), "Downgrade"),
            "I19",
        )


def serving_v2(inputs: PlanningInput) -> tuple[str, ...]:
    """Name the cluster file's members that serve the v2 API.

    For a running member the options of its process decide, for any other those in the cluster file.
    Without `enable-v2`, the default of its release counts.
    """
    now = releases(inputs)
    serving = []
    for member in inputs.wanted.members:
        host = inputs.observed.reachable.get(member.name)
        options = options_in_force(host) if host and host.runs else dict(member.options)
        if serves_v2(options, now.get(member.name)):
            serving.append(member.name)
    return tuple(serving)


def v2_refusals(inputs: PlanningInput, target: Version) -> Iterator[Refusal]:
    """Refuse an upgrade that would remove or silently turn off a v2 API which is in use.

    The API is on by default up to 3.3, off by default in 3.4 and 3.5, and gone in 3.6.
    """
    now, serving = releases(inputs), serving_v2(inputs)
    older = tuple(name for name in serving if name in now and now[name].line < REMOVED)
    if older and target.line >= REMOVED:
        source = inputs.wanted.source
        directory = source.path if isinstance(source, Directory) else None
        yield Refusal(
            f"etcd {target} has no v2 API, but it is enabled on {listed(older)}.",
            COST_OF_REMOVAL,
            Remedy(
                f"Set the cluster file back to etcd {now[older[0]]} with `enable-v2: true`, if it differs. Then this "
                "command says how to move the v2 keys, and turns the API off:",
                inputs.wanted.manager.way_to(
                    Command("upgrade {}", target).option("--etcd-dir", directory)
                ),
            ),
            "I20",
        )
        return
    losing = tuple(
        name
        for name in older
        if loses_v2(dict(inputs.wanted.member(name).options), now[name], target)
    )
    if losing:
        yield Refusal(
            f"The upgrade to etcd {target} would turn off the v2 API of {listed(losing)}.",
            COST_OF_DEFAULT,
            Remedy(
                "Set `enable-v2: true` under etcd.options in the cluster file. If no client uses the v2 API, set "
                "`enable-v2: false`. Then run:",
                Command("apply"),
            ),
            "I19",
        )
