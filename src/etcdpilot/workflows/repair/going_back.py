"""Returns a cluster without a cluster file to a kept copy: `repair --rebuild --backup NAME`.

That is the only repair of a healthy cluster. All its data counts as given up, so the table asks for
a rebuild, which asks the user. An ordinary backup never has this effect: it is a last resort.
"""

from pathlib import PurePath

from etcdpilot.diagnosing.cluster_state import CLUSTER
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import SpecError
from etcdpilot.model.findings import Finding
from etcdpilot.model.next_step import REBUILD
from etcdpilot.model.repair_picture import Cure
from etcdpilot.model.reports.kept_copies import is_kept_name
from etcdpilot.workflows.repair.interface import RepairRun

SET_ASIDE_FOLDER = "set-aside"  # in a state directory
GOING_BACK = Finding.error(
    "REF-043", CLUSTER, "You have asked to replace its data with a kept copy.", "", ""
)


def must_go_back(run: RepairRun | None) -> bool:
    """Tell whether the cluster has yet to return to the kept copy that the user has named.

    The user asks for that with `--rebuild --backup NAME`, and it is done once this run has rebuilt
    the cluster. An interrupted rebuild is finished first. It was this return, unless its record
    names other data, or it has set that copy aside.
    """
    if not (run and run.backup and REBUILD in run.options and names_kept_copy(run.backup)):
        return False
    report = run.report
    cures = {each.move.cure for each in report.moves}
    if Cure.FINISH_REBUILD in cures and Cure.REBUILD not in cures and report.kept:
        is_set_aside = any(run.backup.endswith(path) for _, path in report.kept)
        return is_set_aside or report.has_finished_other_rebuild
    return Cure.REBUILD not in cures and not report.unverified


def names_kept_copy(backup: str) -> bool:
    """Tell whether the value of --backup names data that a repair or restore has set aside."""
    from etcdpilot.workflows.context.kept_copies import IN_STATE

    path = PurePath(backup)
    is_in_state = any(path.match(each) or path.match(f"{each}.age") for each in IN_STATE)
    return is_in_state or is_kept_name(backup)


def use_restore(name: str, reason: str = "Nothing needs a repair") -> SpecError:
    """Return the error that says a named backup was not used, and that `restore` would use it."""
    remedy = Remedy("To return to that copy anyway:", Command("restore {}", name))
    return SpecError(f"{reason}, so {name} was not used.", remedy=remedy)
