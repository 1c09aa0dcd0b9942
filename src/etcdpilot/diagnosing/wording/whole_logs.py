"""Words the advice for a fault whose cause is unknown: the command that prints the whole log."""

__lazy_modules__ = ["etcdpilot.model.reports.starts"]

from etcdpilot.diagnosing.wording.option_edits import installed_as
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.reports.evidence import ClusterEvidence
from etcdpilot.model.reports.starts import MemberLocation


def log_command(member: str | MemberLocation, evidence: ClusterEvidence) -> Command | None:
    """Return the command for a member's whole log, or None if its host or pod is not known."""
    name = member if isinstance(member, str) else member.name
    if installed := installed_as(member, evidence):
        has_namesake = sum(each.name == name for each in evidence.installed) > 1
        name = installed.machine.name if has_namesake else installed.name
    elif not evidence.host(name):
        return None
    return Command("logs {} --last 100000", name)  # the most that it shows


def read_whole_log(member: str | MemberLocation, evidence: ClusterEvidence) -> Remedy:
    """Advise to read a member's log, with the command if there is one."""
    name = member if isinstance(member, str) else member.name
    if command := log_command(member, evidence):
        return Remedy(f"Read the whole log of {name}:", command)
    return Remedy(f"Read the whole log of {name} on its host.")
