"""Reports containers whose health check fails although their member works, or that are killed for
lack of memory."""

import json
import posixpath
import re
from collections.abc import Iterator
from copy import replace
from functools import partial

from etcdpilot.diagnosing.cause_order import with_cause
from etcdpilot.diagnosing.cluster_state import standings_of_voters, working_names
from etcdpilot.diagnosing.thresholds import GIB
from etcdpilot.diagnosing.wording.option_edits import file_edits, with_edits
from etcdpilot.lint.compose_service import ServiceKey
from etcdpilot.model.advice import Advice
from etcdpilot.model.code_names import FAILING_HEALTH_CHECK, MEMBER_CRASHES, UNKNOWN_CRASH
from etcdpilot.model.edits import FileEdit
from etcdpilot.model.etcd.peer_urls import EVERY_ADDRESS, urls_in
from etcdpilot.model.etcd.space import MIB
from etcdpilot.model.facts import Fix
from etcdpilot.model.findings import Finding, HealthQuestion, Severity
from etcdpilot.model.redaction import redacted
from etcdpilot.model.reports.evidence import ClusterEvidence, active_alarms
from etcdpilot.model.reports.memory_kills import MemoryKills
from etcdpilot.model.spec.containers import Engine, EngineCheck
from etcdpilot.model.state.installed import InstalledMember
from etcdpilot.model.units import plural

LOGIN = re.compile(r"(?i)user|pass|token|authorization|-\w*u\b|@")
SHELLS = ("CMD-SHELL", "sh", "/bin/sh", "bash", "/bin/bash")
# As a shell says it, and as runc and crun do.
MISSING_PROGRAM = re.compile(
    r"([\w./-]+): (?:command )?not found"
    r"""|(?:exec: |executable file )\\?["`']([\w./-]+)\\?["`'].*(?:not found|no such file)"""
)

LATELY = 15 * 60  # seconds
# In a command of the engine, or in a quadlet.
LIMIT = re.compile(
    r"""(?m)(?P<key>(?:--memory(?:-swap)?[= ]|(?<=\s)-m (?=\d+[kmgKMG])|^Memory=) *["']?)"""
    r"(?P<number>\d+(?:\.\d+)?)(?P<unit>[kmgKMG]?)[bB]?\b"
)
UNITS = {"": 1, "k": 1024, "m": MIB, "g": GIB}


def members_to_pass(evidence: ClusterEvidence) -> set[str]:
    """Name those whose failing check no alarm, outage or change of ours would explain."""
    if active_alarms(evidence) or evidence.is_changing:
        return set()
    return {name for name, each in standings_of_voters(evidence).items() if each.works}


def failing_checks(evidence: ClusterEvidence) -> Iterator[Finding]:
    for member in (each for each in evidence.installed if each.name in members_to_pass(evidence)):
        if (engine := member.engine) and engine.check and engine.check.has_failed:
            finding = unhealthy_container(member, engine, engine.check, evidence)
            yield replace(finding, denies=HealthQuestion.CLIENTS)


def unhealthy_container(
    member: InstalledMember, engine: Engine, check: EngineCheck, evidence: ClusterEvidence
) -> Finding:
    what = f"{engine.name} calls the container {engine.unit} unhealthy, but etcd serves: its health check fails."
    why = "Services that wait for `service_healthy` do not start."
    why += f" The check says: {redacted(check.output)}" if check.output else " It prints nothing."
    missing = MISSING_PROGRAM.search(check.output)
    program = posixpath.basename(missing[1] or missing[2]) if missing else ""
    has_shell = any(each in SHELLS for each in check.command[:1])
    remedy: Advice | Fix = "Correct the check. The evidence below shows how the engine runs it."
    if program and program not in ("sh", "bash", "etcdctl"):
        remedy = with_etcdctl(member, engine, evidence)
    elif has_shell and (not check.output or program in ("sh", "bash")):
        remedy = (
            "The engine runs the check through a shell, and etcd's official images have none. "
            "podman-compose adds one even to `CMD`. Use a check without a shell, or an image with one."
        )
    return Finding.error(FAILING_HEALTH_CHECK, member.name, what, why, remedy)


def with_etcdctl(member: InstalledMember, engine: Engine, evidence: ClusterEvidence) -> Fix:
    """Replace a check whose program the image lacks."""
    words = health_command(member, engine)
    task = f"The image lacks that program. Change the check to `{' '.join(words)}`."
    if evidence.auth_enabled:
        task += " Authentication is on, so it also needs the variable ETCDCTL_USER."
    files = member.files
    if engine.service and LOGIN.search(ServiceKey(files, "healthcheck").text):
        task += " Keep its login."  # a diff would show and drop it
    elif engine.service:
        test = r"\1test: " + json.dumps(["CMD", *words]).replace("\\", r"\\")
        files = ServiceKey(files, "healthcheck").substituted(r"^( +)test:.*(\n\1[ -].*)*", test)
    edits = list(file_edits(member, files, is_guess=True))
    return Fix(task, *edits, "Then, one member at a time:", with_edits(engine, edits))


def health_command(member: InstalledMember, engine: Engine) -> list[str]:
    """Return the check for inside its container. With TLS, it needs a certified name."""
    words = ["etcdctl", "endpoint", "health"]
    for url in urls_in(*member.urls("listen-client-urls"))[:1]:
        target = replace(url, host="127.0.0.1") if url.host in EVERY_ADDRESS else url
        if url.scheme == "https":
            target = next(iter(urls_in(*member.urls("advertise-client-urls"))), target)
            options = {"cacert": "trusted-ca-file", "cert": "cert-file", "key": "key-file"}
            paths = {flag: engine.inside(member.path(each)) for flag, each in options.items()}
            words += (f"--{flag}={path}" for flag, path in paths.items() if path)
        words.append(f"--endpoints={target}")
    return words


def with_memory_kills(found: list[Finding], evidence: ClusterEvidence) -> list[Finding]:
    """One kill of a member that serves again is a warning. Several recent ones will go on."""
    killed = list(killed_members(evidence))
    is_repeated = sum(kills.count for _, _, kills in killed if kills.seconds_ago < LATELY) > 1
    for member, engine, kills in reversed(killed):
        works = member.name in working_names(evidence)
        is_cause = kills.is_last_exit and (is_repeated or not (works or engine.is_up))
        own = Finding(
            MEMBER_CRASHES,
            Severity.ERROR if is_cause else Severity.WARNING,
            member.name,
            description(kills, engine),
            f"{plural(kills.count, 'exit')} with code 137.{' It serves again.' if works else ''}",
        ).with_fix(raising_limit(kills, member, engine))
        if is_cause:
            vague = [
                x
                for x in found
                if x.where == own.where and x.rule in (MEMBER_CRASHES, UNKNOWN_CRASH)
            ]
            found = with_cause(own, [each for each in found if each not in vague])
        else:
            found = [*found, own]
    return found


def killed_members(
    evidence: ClusterEvidence,
) -> Iterator[tuple[InstalledMember, Engine, MemoryKills]]:
    """A person's `kill -9` has the code 137 too. Without the engine's word, it must repeat."""
    for kills in evidence.memory_kills:
        member = next(filter(kills.target.is_for, evidence.installed))
        engine = member.engine or member.seen.container
        if engine and (kills.is_confirmed or (kills.count > 1 and limit_of(kills))):
            yield member, engine, kills


def limit_of(kills: MemoryKills) -> int | None:
    """Return it in bytes, from the container or else from the file that creates it."""
    written = LIMIT.finditer(re.sub(r"(?m)^\s*#.*", "", kills.script))
    return min(map(bytes_of, written), default=None) if kills.limit is None else kills.limit


def bytes_of(limit: re.Match[str]) -> int:
    return int(float(limit["number"]) * UNITS[limit["unit"].lower()])


def at_least(wanted: int, limit: re.Match[str]) -> str:
    return limit[0] if bytes_of(limit) >= wanted else f"{limit['key']}{wanted // MIB}M"


def description(kills: MemoryKills, engine: Engine) -> str:
    what = f"The member was killed{'' if kills.is_confirmed else ', probably'} because it ran out of memory (OOM)."
    limit = limit_of(kills)
    if not limit:
        return what if limit is None else f"{what} Its container has no limit."
    source = f", from {engine.unit_file}" if engine.unit_file else ""
    return f"{what} Its container has a limit of {limit // MIB} MiB{source}."


def raising_limit(kills: MemoryKills, member: InstalledMember, engine: Engine) -> Fix:
    limit = limit_of(kills)
    if limit == 0:
        start = None if engine.is_up else Fix("Then start it:", engine.start)
        return Fix("Free memory on its host, or add some.", start)
    if engine.unit_file:
        larger = max(4 * (limit or 0), GIB)
        changed = LIMIT.sub(partial(at_least, larger), kills.script)
        edit = Fix(FileEdit(kills.target, engine.unit_file, kills.script, changed).wording)
    elif member.engine:
        files = ServiceKey(member.files, "mem_limit").removed()
        edit = Fix(*file_edits(member, files, is_guess=True))
    else:
        edit = Fix()
    if engine.service and not edit:
        edit = Fix("Compose also takes it from `deploy.resources.limits.memory`.")
    return Fix(
        "Raise or remove its memory limit, and check that its host has that much free. Keep its data.",
        edit,
        "Then, one member at a time:",
        with_edits(engine, edit.facts.edits),
    )
