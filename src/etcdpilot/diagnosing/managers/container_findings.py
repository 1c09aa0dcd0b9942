"""Puts findings into the terms of containers: their names, their paths and their commands."""

import posixpath
import re
from collections.abc import Iterator
from copy import replace

from etcdpilot.diagnosing.cluster_state import ABOUT_RELEASES, standings_of_voters
from etcdpilot.diagnosing.faults.start_faults import denied_path, failed_members
from etcdpilot.diagnosing.wording.option_edits import file_edits, recreation
from etcdpilot.lint.compose_service import ServiceKey
from etcdpilot.model.advice import Act, Command, Remedy
from etcdpilot.model.code_names import (
    BAD_CONTAINER_SETTING,
    DAMAGED_DATABASE,
    DAMAGED_WAL,
    DISK_FAULT,
    EMPTY_CONTAINER,
    MEMBER_DOWN,
    MEMBER_LOST_DATA,
    NO_LEADER,
    NO_MEMBER_ANSWERS,
    NO_PERSISTENT_VOLUME,
    NO_QUORUM,
    RELEASE_HAS_BUGS,
)
from etcdpilot.model.etcd.peer_urls import urls_in
from etcdpilot.model.etcd.releases import flaws_of, without_flaws
from etcdpilot.model.etcd.versions import Version
from etcdpilot.model.facts import Fix
from etcdpilot.model.findings import Finding, Severity
from etcdpilot.model.reports.evidence import ClusterEvidence
from etcdpilot.model.reports.member_view import MemberView
from etcdpilot.model.sentences import listed
from etcdpilot.model.spec.containers import Engine, Storage
from etcdpilot.model.state.installed import InstalledMember

# The name that etcd gives a member without one, but not the word, or a part of a path or option.
UNNAMED = re.compile(r"(?<![^\s(])(?<![Tt]he )(?<![Bb]y )(?<!s )(?<!\ba )default(?![\w=-]|\.\w)")
ABOUT_MEMBERS = (
    NO_QUORUM,
    MEMBER_DOWN,
    NO_MEMBER_ANSWERS,
    NO_LEADER,
    MEMBER_LOST_DATA,
    DAMAGED_DATABASE,
    DAMAGED_WAL,
)


def for_containers(found: list[Finding], evidence: ClusterEvidence) -> list[Finding]:
    found = with_unkept_data(with_removed_containers(found, evidence), evidence)
    for member in evidence.installed:
        if engine := member.engine:
            found = [in_its_words(x, engine, member) for x in found]
    return found


def with_removed_containers(found: list[Finding], evidence: ClusterEvidence) -> list[Finding]:
    """Put silent members first that are called by the name of a container that does not exist.

    They are only created. `repair` compares their data before it starts them.
    """
    other, engine = evidence.installed[0], evidence.installed[0].engine
    hosts = {
        x.name: url.host for x in evidence.members if x.entry for url in urls_in(*x.entry.peer_urls)
    }
    if engine is None or hosts.get(other.name) not in engine.aliases:
        return found
    present = {name for x in evidence.installed for name in (x.name, *x.seen.addresses)}
    silent = (each for each in found if each.rule == MEMBER_DOWN and each.where in hosts)
    removed = [each for each in silent if present.isdisjoint((each.where, hosts[each.where]))]
    names = tuple(hosts[each.where] for each in removed)
    if not removed:
        return found
    services = ([replace(each, service=name) for each in other.files] for name in names)
    is_known = engine.service and all(ServiceKey(each, "image").file for each in services)
    creation = Command.shell("{} up --no-start --no-deps {}", engine.compose, names)
    remedy = Remedy(
        f"Create {listed(names)} again with the same volumes and variables, but without a start.",
        creation if is_known and engine.is_reproduced else None,
        "Then, or if they are gone for good:",
        Command("repair"),
    )
    worst = Severity.worst(each.severity for each in found)
    what = "The member is down: no container on {} is called {}."
    causes = (
        replace(
            x.instead(remedy),
            lacks_cause=False,
            severity=worst,
            what=what.format(other.machine.name, hosts[x.where]),
        )
        for x in removed
    )
    return [*causes, *(each for each in found if each not in removed)]


def blocked_by_members(evidence: ClusterEvidence) -> Iterator[Finding]:
    """Warn of a container that needs a member's port: it may be the etcd that the user means."""
    for member in evidence.installed:
        urls = urls_in(
            *member.urls_or_default("listen-client-urls"),
            *member.urls_or_default("listen-peer-urls"),
        )
        for name, port in member.seen.blocked_containers.items():
            if any(url.port == port for url in urls):
                yield Finding.warning(
                    BAD_CONTAINER_SETTING,
                    f"container {name}",
                    f"It did not start: its published port {port} was in use on {member.machine.name}.",
                    f"{member.name} ({member.where}) has that port. This report is about that member, not the container.",
                    f"If the container is a separate etcd that you need, remove port {port} from its `ports` or `-p`, "
                    "or publish another one. Containers on its network need neither. Then bring it up again.",
                )


def in_its_words(finding: Finding, engine: Engine, member: InstalledMember) -> Finding:
    is_own = finding.where == member.name

    def reworded(text: str) -> str:
        if is_own:
            text = re.sub(r"/proc/\d+/root(?=/)", f"{engine.unit}:", text)
        if member.name == "default" and finding.rule in ABOUT_MEMBERS:
            text = UNNAMED.sub(engine.unit, text)
        return re.sub(rf"({re.escape(member.where)}):\d+:", r"\1:", text)  # it has no lines

    return replace(
        finding.reworded(Remedy(finding.remedy).reworded(reworded)),
        what=reworded(finding.what),
        why=reworded(finding.why),
        container=engine.unit if is_own else finding.container,
    )


def with_unkept_data(found: list[Finding], evidence: ClusterEvidence) -> list[Finding]:
    """That comes first, so it is as severe as the worst finding. A move stops a member, so those
    that work wait for those that do not."""
    worst = Severity.worst((Severity.ERROR, *(x.severity for x in found)))
    failed = {each.location.name: each for each in failed_members(evidence) if not each.works}
    absent = (name for name, each in standings_of_voters(evidence).items() if not each.works)
    awaited = tuple(dict.fromkeys((*failed, *absent)))  # some have no container on these hosts
    misplaced = {
        x for each in found if each.rule == EMPTY_CONTAINER for x in re.split("[ ,]", each.where)
    }
    detached = {x.location.name for x in failed_members(evidence) if x.must_keep_running}
    urgent: list[Finding] = []
    waiting: list[Finding] = []
    for member in evidence.installed:
        others = {each.name for each in evidence.installed} - {member.name}
        if member.name in detached:
            found = [x if x.where in others else without_restart(x, member.name) for x in found]
            continue  # only its process has its data, so there is nothing to move or to mount
        if engine := member.engine or member.seen.container:
            found = [x if x.where in others else without_loss(x, engine) for x in found]
            found = [x if x.where in others else with_image(x, member, engine) for x in found]
        if not (engine and engine.unkept) or member.name in misplaced:
            continue
        place, own = engine.unkept[0], failed.get(member.name)
        what = f"The data of {engine.unit} is {place.storage.value}: {place.path}."
        why = (
            f"It is lost if you {'stop' if engine.stop_deletes_data else 'recreate'} the container."
        )
        finding = Finding(NO_PERSISTENT_VOLUME, worst, member.name, what, why)
        if awaited and member.name not in awaited:
            wait = f"Leave it running. First bring back {listed(awaited)}. Then run: "
            waiting.append(finding.instead(wait + Command("doctor")))
            continue
        uncreated = re.search(r"mkdir (\S+): ", own.failure.line) if own and own.failure else None
        has_data = not (
            uncreated and f"{place.path}/".startswith(posixpath.join("/", uncreated[1], ""))
        )
        is_paused = own is not None and "unpause" in own.examination.resume
        steps = moving(member, engine, has_data=has_data, is_paused=is_paused)
        finding = finding.with_fix(Fix(member.host and f"On {member.host}:", steps))
        if fails_for_mounted_file(own, engine):
            waiting.append(finding)
        else:
            urgent.append(with_outage(finding, found) if own else finding)
    return [*urgent, *found, *waiting]


def with_outage(risk: Finding, found: list[Finding]) -> Finding:
    """Quote the fault of a failing member, so that nobody takes the missing volume for it."""
    fault = next((x for x in found if x.where == risk.where and x.severity.is_bad), None)
    if fault is None:
        return risk
    return replace(
        risk, why=f"{risk.why}\nSave it before you correct the outage, {fault.rule}: {fault.what}"
    )


def restarts(remedy: Remedy) -> bool:
    """Tell whether this advice ends a container. Every edit implies that."""
    ending = (Act.STOP, Act.STOP_ALL, Act.RESTART, Act.START)
    return bool(remedy.edits) or any(each.act in ending for each in remedy.actions)


def without_restart(finding: Finding, name: str) -> Finding:
    """All other advice for this member waits, because prose may ask for a restart too."""
    is_harmful = finding.rule in ABOUT_RELEASES or restarts(Remedy(finding.remedy))
    if (is_harmful or finding.where == name) and finding.rule != DISK_FAULT:
        return finding.instead(f"First follow the finding {DISK_FAULT}.")
    return finding


def without_loss(finding: Finding, engine: Engine) -> Finding:
    remedy = Remedy(finding.remedy)
    is_inside = engine.unkept and any("/proc/" in str(each) for each in remedy.commands)
    if finding.rule == EMPTY_CONTAINER:  # it has no keys to lose
        return finding
    if is_inside or (engine.stop_deletes_data and restarts(remedy)):
        return finding.instead(f"First follow the finding {NO_PERSISTENT_VOLUME}.")
    return finding


def with_image(finding: Finding, member: InstalledMember, engine: Engine) -> Finding:
    """Say how a container gets another release. Its diff is no edit: `repair` upgrades nothing."""
    if finding.rule not in ABOUT_RELEASES or not (engine.is_lasting or engine.unkept):
        return finding
    change = Remedy(f"Change the `image` of {engine.unit}, which is {engine.image}.")
    tagged = re.fullmatch(r"(.+:v?)(3\.\d+\.\d+)", engine.image)
    is_flawed = tagged and finding.rule == RELEASE_HAS_BUGS and flaws_of(Version.parse(tagged[2]))
    if tagged and is_flawed and engine.service and not engine.is_bitnami:
        image = f"{tagged[1]}{without_flaws(Version.parse(tagged[2]))}"
        edits = file_edits(member, ServiceKey(member.files, "image").with_value(image))
        change = Fix(*edits).by_hand or change
    return finding.reworded(Remedy(finding.remedy, change, engine.with_changes))


def fails_for_mounted_file(member: MemberView | None, engine: Engine) -> bool:
    """Tell whether it has never served, and can be cured without a new container."""
    if member is None or not member.failure or member.log.has_served or engine.stop_deletes_data:
        return False
    files = (path for name, path in member.location.options.items() if name.endswith("-file"))
    return denied_path(member.failure) in filter(None, map(engine.inside, files))


def mount_in_unit(engine: Engine) -> str:
    how = "a line `Volume=`" if engine.unit_file.endswith(".container") else "an option `-v`"
    return engine.unit_file and f"That is {how} in {engine.unit_file}."


def first_volume(member: InstalledMember, engine: Engine, home: str) -> Remedy:
    """Give a volume to a member whose data has gone with its last stop."""
    folders = {f"{home}/{posixpath.basename(each.path)}": each.path for each in engine.unkept}
    mounts = listed(map(":".join, folders.items()))
    return Remedy(
        f"It has stopped, so a start begins without data. First give it a volume: mount {mounts}.",
        mount_in_unit(engine),
        Command.shell("install -d -m 700 -o {} {}", member.user or "0", tuple(folders)),
        Remedy(Command.shell("systemctl daemon-reload"), Command("repair"))
        if engine.unit_file
        else None,
    )


def moving(
    member: InstalledMember, engine: Engine, *, has_data: bool = True, is_paused: bool = False
) -> Fix:
    """Each command needs the success of the one before. A paused member acknowledges no write,
    so its copy is complete."""
    program, name, home = engine.program, engine.unit, f"/var/lib/etcd-{engine.unit}"
    unseen = (each for each in engine.unkept if each.on_host.startswith("/proc/0/"))
    if any(each.storage is Storage.MEMORY or engine.unit_file for each in unseen):
        return Fix(first_volume(member, engine, home))
    verb = "pause" if is_paused or (engine.stop_deletes_data and engine.is_up) else "stop"
    copy = Command.shell("mkdir -m 700 {}", home)
    if not is_paused:
        copy = copy.plus("&& {} {} {}", program, verb, name)
    if engine.systemd_unit:  # its unit starts it again as soon as it is killed
        copy = copy.plus("&& systemctl daemon-reload")
    files, mounts = member.files, []
    for each in engine.unkept:
        target = f"{home}/{posixpath.basename(each.path)}"
        mounts.append(f"{target}:{each.path}")
        files = ServiceKey(files, "volumes").with_mount(target, each.path)
        if not has_data:
            copy = copy.plus("&& install -d -m 700 -o {} {}", member.user or "0", target)
        elif verb == "pause":
            copy = copy.plus("&& cp -a {} {}", each.on_host, target)
        else:
            copy = copy.plus("&& {} cp {}:{} -", program, name, each.path)
            copy = copy.plus("| tar -x --numeric-owner -C {}", home)
    if verb == "pause":
        copy = copy.plus("&& {} kill {}", program, name).doing(Act.STOP)
    is_edited = all(any(mount in each.text for each in files) for mount in mounts)
    edits = list(file_edits(member, files)) if is_edited and not engine.unit_file else []
    command = recreation(engine, edits)
    return Fix(
        f"Move the data of one member at a time. Mount {listed(mounts)}, in place of any mount at that path.",
        *edits,
        mount_in_unit(engine),
        "Then, as root, copy its data. It must be created again, but only if that succeeds:",
        (copy.then(command) if command else copy).doing(Act.COPY, Act.RESTART),
        None if command else replace(engine, folders=()).with_changes,
    )
