"""Refuses the options of `repair` that ask for something which it cannot do.

Most options only allow something, and stay accepted if that is not needed, as in a repeated run.
"""

from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.code_names import OPTION_NOT_HONOURED
from etcdpilot.model.errors import Refused, SpecError
from etcdpilot.model.next_step import REBUILD, ManualTask, Repair
from etcdpilot.model.repair_picture import Cure
from etcdpilot.model.reports.diagnosis import Diagnosis
from etcdpilot.model.sentences import listed
from etcdpilot.workflows.repair.repair_interface import RepairPlatform, RepairRun
from etcdpilot.workflows.repair.step_finder import REBUILDS


def has_rebuilt(run: RepairRun) -> bool:
    """Tell whether this run has given the cluster new data."""
    return any(each.move.cure in REBUILDS for each in run.report.moves)


def use_restore(name: str, reason: str = "Nothing needs a repair") -> SpecError:
    """Return the error that says a named backup was not used, and that `restore` would use it."""
    remedy = Remedy("To return to that copy anyway:", Command("restore {}", name))
    return SpecError(f"{reason}, so {name} was not used.", remedy=remedy)


def require_hosts_placed(repair: Repair, platform: RepairPlatform, run: RepairRun) -> None:
    """Refuse to give up lost members if the hosts that --new-host offers would stay unused."""
    move = repair.move
    gives_up = move.cure in (Cure.REPLACE_HOST, Cure.REBUILD) and move.members
    if run.new_hosts and gives_up and not platform.places_new_hosts(move):
        evidence, managed = platform.diagnosis.evidence, None
        if evidence.manager.can_be_adopted and evidence.installed:
            again = Command("repair", selects=False).option("--lost", *run.lost)
            managed = Remedy(
                "Or let etcdpilot manage the cluster, and install them:",
                Command("adopt {} > cluster.yaml", evidence.member_logins),
                again.option("--new-host", *run.new_hosts),
            )
        raise Refused(
            "--new-host cannot be used: etcdpilot installs no member of this cluster.",
            why="Nothing was changed for the lost members.",
            remedy=Remedy(
                "Run this without --new-host. Then install etcd there, and add each member:",
                evidence.manager.way_to(Command("member add NAME HOST")),
                managed,
            ),
            code=OPTION_NOT_HONOURED,
        )


def unhonoured_options(run: RepairRun, task: ManualTask, diagnosis: Diagnosis) -> Refused | None:
    """Return the refusal of a --backup that was meant to replace the data, if a task ends the run.

    It was meant so beside --rebuild, or without a quorum.
    """
    is_meant = REBUILD in run.options or not diagnosis.quorum.holds
    if not (run.backup and is_meant) or has_rebuilt(run) or "topic" in task.facts:
        return None
    options = listed(("--rebuild", "--backup") if REBUILD in run.options else ("--backup",))
    why = "Only a cluster without a quorum is rebuilt from a backup."
    if not diagnosis.quorum.holds:
        why = (
            "It rebuilds only if most members have lost their data, and it can stop and start all."
        )
    what = f"etcdpilot cannot repair this by itself, and has not used {options}."
    refusal = Refused(what, why=why, remedy=task.remedy, code=OPTION_NOT_HONOURED)
    return refusal.with_facts(**task.facts)
