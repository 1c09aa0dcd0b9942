"""Reports data that would not outlast its container, and withholds the advice that deletes it."""

import posixpath
from dataclasses import replace

from etcdpilot.diagnosing.managers import ABOUT_RELEASES
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.findings import Finding, Severity
from etcdpilot.model.reports.evidence import ClusterEvidence
from etcdpilot.model.spec.containers import NO_VOLUME, Engine, Storage


def with_unkept_data(found: list[Finding], evidence: ClusterEvidence) -> list[Finding]:
    """That comes first, so it is as severe as the worst finding."""
    worst = min((Severity.ERROR, *(x.severity for x in found)), key=lambda each: each.rank)
    own = []
    for member in evidence.installed:
        if engine := member.engine or member.seen.container:
            others = {each.name for each in evidence.installed} - {member.name}
            found = [x if x.where in others else without_loss(x, engine) for x in found]
        if engine and engine.unkept:
            place = engine.unkept[0]
            what = f"The data of {engine.unit} is {place.storage.value}: {place.path}."
            why = f"It is lost if you {'stop' if engine.stop_deletes_data else 'recreate'} the container."
            remedy = Remedy(member.host and f"On {member.host}:", moving(engine))
            own.append(Finding(NO_VOLUME, worst, member.name, what, why, remedy))
    return [*own, *found]


def without_loss(finding: Finding, engine: Engine) -> Finding:
    """Every edit implies a restart."""
    remedy = Remedy(finding.remedy)
    acts = any({"stop", "restart", "start"} & set(each.words) for each in remedy.commands)
    if engine.stop_deletes_data and (acts or remedy.edits):
        return replace(finding, remedy=f"First follow the finding {NO_VOLUME}.")
    if finding.rule in ABOUT_RELEASES and (engine.is_lasting or engine.unkept):
        return replace(finding, remedy=Remedy(remedy, engine.with_changes))
    return finding


def moving(engine: Engine) -> Remedy:
    """Each command needs the success of the one before. A paused member acknowledges no write,
    so its copy is complete."""
    program, name, home = engine.program, engine.unit, f"/var/lib/etcd-{engine.unit}"
    if any(x.storage is Storage.MEMORY and x.on_host.startswith("/proc/0/") for x in engine.unkept):
        return Remedy("It has stopped, so a start begins without data. First give it a volume.")
    verb = "pause" if engine.stop_deletes_data and engine.is_up else "stop"
    copy = Command.shell("mkdir -m 700 {} && {} {} {}", home, program, verb, name)
    for each in engine.unkept:
        if verb == "pause":
            target = f"{home}/{posixpath.basename(each.path)}"
            copy = copy.plus("&& cp -a {} {}", each.on_host, target)
        else:
            copy = copy.plus("&& {} cp {}:{} -", program, name, each.path)
            copy = copy.plus("| tar -x --numeric-owner -C {}", home)
    if verb == "pause":
        copy = copy.plus("&& {} kill {}", program, name)
    creation = replace(engine, folders=()).with_changes if engine.service else None
    if creation and engine.is_reproduced:
        copy, creation = copy.plus("&& {}", creation.commands[0].words), None
    place = f"the `volumes` of the service {engine.service}" if engine.service else "its `-v`"
    return Remedy(
        f"Move the data of one member at a time. Add this to {place}, in place of any mount at that path:",
        *(f"    {home}/{posixpath.basename(each.path)}:{each.path}" for each in engine.unkept),
        "Then, as root, copy its data. It must be created again, but only if that succeeds:",
        copy,
        creation,
    )
