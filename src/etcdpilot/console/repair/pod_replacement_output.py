"""Runs `member replace --pods` with the output of the other `member` commands."""

import asyncio

from etcdpilot.console.changing.dialog import Terminal, confirm_steps
from etcdpilot.console.repair.repair_screen import RepairScreen
from etcdpilot.console.repair.terminal import RepairTerminal
from etcdpilot.console.selecting.invocation import Invocation
from etcdpilot.model.spec.pod_manager import InPods
from etcdpilot.workflows.context.cluster import Cluster
from etcdpilot.workflows.members.adoption_options import AdoptionOptions
from etcdpilot.workflows.repair.foreign.pod_replacement import replace_pod
from etcdpilot.workflows.repair.repair_interface import RepairRun


class ReplacementTerminal(RepairTerminal):
    """Prints and asks as `member replace` does, for a replacement that `repair` carries out."""

    def dialog(self) -> Terminal:
        """Return the usual dialog of a change, with a line for each step."""
        return Terminal(confirm_steps(yes=self.call.yes), self.call.format)


def replace_in_pods(call: Invocation, cluster: Cluster, name: str, tools_image: str) -> bool:
    """Let the member in a chart's pod rejoin with empty data, as `repair` would.

    Return False if the member is not in a pod that etcdpilot can repair.
    """
    if not isinstance(cluster.manager, InPods) or cluster.manager.obstacle:
        return False
    user = ReplacementTerminal(call, call.dry_run, screen=RepairScreen(shows_details=True))
    run = RepairRun(user, [], AdoptionOptions(()), dry_run=call.dry_run, tools_image=tools_image)
    with run.cleanup:
        return asyncio.run(replace_pod(cluster.as_found_now(), name, run))
