"""Reports containers that are killed for lack of memory, whoever starts them."""

import re
from collections.abc import Iterator
from functools import partial

from etcdpilot.diagnosing.causes import with_cause
from etcdpilot.diagnosing.cluster_state import working_names
from etcdpilot.diagnosing.thresholds import GIB, MIB
from etcdpilot.diagnosing.wording.option_edits import file_edits
from etcdpilot.diagnosing.wording.restart_steps import with_edits
from etcdpilot.lint.compose_service import ServiceKey
from etcdpilot.model.code_names import MEMBER_CRASHES, UNKNOWN_CRASH
from etcdpilot.model.edits import FileEdit
from etcdpilot.model.facts import Fix
from etcdpilot.model.findings import Finding, Severity
from etcdpilot.model.reports.evidence import ClusterEvidence
from etcdpilot.model.reports.memory_kills import MemoryKills
from etcdpilot.model.spec.containers import Engine
from etcdpilot.model.state.installed import InstalledMember
from etcdpilot.model.units import plural

LATELY = 15 * 60  # seconds
# In a command of the engine, or in a quadlet.
LIMIT = re.compile(
    r"""(?m)(?P<key>(?:--memory(?:-swap)?[= ]|(?<=\s)-m (?=\d+[kmgKMG])|^Memory=) *["']?)"""
    r"(?P<number>\d+(?:\.\d+)?)(?P<unit>[kmgKMG]?)[bB]?\b"
)
UNITS = {"": 1, "k": 1024, "m": MIB, "g": GIB}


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
