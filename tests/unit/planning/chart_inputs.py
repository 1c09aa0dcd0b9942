"""Inputs for the plans of `migrate --pods`."""

from __future__ import annotations

from copy import replace

from etcdpilot.clusterfile.file_for_chart import moving_in_file
from etcdpilot.model.etcd.answers import MemberEntry
from etcdpilot.model.etcd.versions import Version
from etcdpilot.model.knowledge import Known
from etcdpilot.model.selection import PodsAsked
from etcdpilot.model.state.membership import Membership, MemberState
from etcdpilot.model.state.observation import EtcdObservation, Observation
from etcdpilot.model.state.old_chart import OldChart
from etcdpilot.model.state.recorded_state import RecordedState
from etcdpilot.planning.commands.chart_migration_plan import move_in_plan
from etcdpilot.workflows.context.cluster_file import interpret
from lab.hosts.installations import charts
from tests.unit.clusters import planning_input
from tests.unit.doctor_evidence import CLUSTER_ID, status
from tests.unit.observing.sample_pods import Stored

RELEASE = Version(3, 5, 37)
CHART = OldChart("etcd", 3, ("etcd",), "etcd-headless")


class InstalledChart(Stored):
    """A release of Bitnami's chart, and the ConfigMap of a client with this endpoint."""

    def __init__(self, release, endpoint, annotations):
        container = {"env": [{"name": "ETCD_ON_K8S", "value": "yes"}]}
        self.stateful_set = charts.stateful_set("etcd", {"app": "a"}, 3, container, [])
        labels = {"helm.sh/chart": f"etcd-{release}"}
        self.stateful_set["metadata"].update(
            namespace="apps", labels=labels, annotations=annotations
        )
        self.others = [
            charts.service("etcd-headless", {"app": "a"}, headless=True),
            charts.document("ConfigMap", "client", data={"endpoint": endpoint}),
        ]

    async def get(self, kind, namespace, name):
        return self.stateful_set

    async def list(self, kind, namespace):
        return [each for each in self.others if each["kind"] == kind.name]


def file_for(nodes=("a", "b", "c"), container=None, template=None, **options) -> str:
    stateful_set = {"spec": {"template": {"spec": template or {}}}}
    return moving_in_file(
        *("prod", PodsAsked("apps/etcd"), stateful_set, container or {}),
        version=RELEASE,
        options=options,
        nodes=nodes,
        image="",
    )


def planned(tmp_path, chart=CHART, **state):
    return move_in_plan(halfway(tmp_path, **state), chart)


def halfway(tmp_path, *, old=3, down=(), text=""):
    """The new members vote already. `old`: how many of the chart's are still listed."""
    wanted = interpret(text or file_for(), tmp_path / "cluster.yaml")[0]
    former = tuple(
        replace(
            wanted.members[0],
            name=f"old-etcd-{x}",
            advertise_peer_urls=(f"http://etcd-{x}:2380",),
            advertise_client_urls=(f"http://etcd-{x}:2379",),
        )
        for x in range(3)
    )
    listed = dict(enumerate((*wanted.members, *former[:old]), 1))
    entries = tuple(
        MemberEntry(number, x.name, x.advertise_peer_urls, x.advertise_client_urls, False)
        for number, x in listed.items()
    )
    statuses = tuple(
        (x.name, Known(status(number, version="3.5.30")))
        for number, x in listed.items()
        if x.name not in down
    )
    states = {
        x.name: MemberState.DOWN if x.name in down else MemberState.VOTING for x in listed.values()
    }
    etcd = EtcdObservation(Known(entries), statuses)
    recorded = RecordedState(token="t", cluster_id=f"{CLUSTER_ID:x}", member_ids=(), formed=True)
    observed = Observation((), etcd, Membership.from_states(states))
    return planning_input(replace(wanted, former=former), observed, recorded)
