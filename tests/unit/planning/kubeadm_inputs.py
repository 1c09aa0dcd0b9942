"""Inputs for plans on the nodes of kubeadm."""

from __future__ import annotations

from copy import replace
from datetime import UTC, datetime, timedelta

from etcdpilot.clusterfile.load import load
from etcdpilot.model.etcd.answers import MemberEntry
from etcdpilot.model.knowledge import Absent, Known, Unknown
from etcdpilot.model.plans.plans import PlanningInput
from etcdpilot.model.spec import kubeadm
from etcdpilot.model.spec.certificates import AuthoritySpec, CertificateSpec
from etcdpilot.model.state.kubeadm_node_state import CONTROL_PLANE, NodeObservation
from etcdpilot.model.state.membership import Membership, MemberState
from etcdpilot.model.state.observation import (
    DataObservation,
    EtcdObservation,
    HostObservation,
    Machine,
    Observation,
    Process,
    ServiceObservation,
)
from etcdpilot.model.state.recorded_state import RecordedState
from etcdpilot.pki.authority import issue, make_authority
from etcdpilot.pki.certificate_parser import read_certificate
from etcdpilot.platforms.member_files import all_files

NOW = datetime(2030, 1, 1, tzinfo=UTC)
FILE = """\
name: prod
etcd: {version: 3.6.18}
hosts: {kind: kubeadm, ssh: {user: admin}}
members:
- {name: n1, host: 10.0.0.1}
- {name: n2, host: 10.0.0.2}
- {name: n3, host: 10.0.0.3}
adopted: {cluster-id: c1}
"""
NAMES = ("n1", "n2", "n3")
AUTHORITY = make_authority(AuthoritySpec("etcd-ca", "etcd-ca"), NOW - timedelta(days=30))
VALID = read_certificate(issue(AUTHORITY, CertificateSpec.of_client("n"), NOW).certificate_pem)
ENDED = replace(VALID, not_before=NOW - timedelta(days=366), not_after=NOW - timedelta(days=1))
NODE = NodeObservation((("data-dir", "/var/lib/etcd"),), CONTROL_PLANE, api_runs=True)


def node(*expired, runs=True, cluster="c1", **changes):
    files = (*kubeadm.NAMES, kubeadm.AUTHORITY)
    facts = tuple((f"/etc/kubernetes/pki/{x}", ENDED if x in expired else VALID) for x in files)
    return HostObservation(
        Machine("amd64", "Linux", 252, 4, 8 << 30, NOW.timestamp(), False, (), 50 << 30),
        (),
        facts,
        Absent(),
        ServiceObservation("etcd.yaml", runs, "active" if runs else "inactive", "", 0, ()),
        Process(9, "/usr/local/bin/etcd", (), ()) if runs else None,
        DataObservation(True, True, False, 5, "a", cluster),
        Absent(),
        (),
        node=replace(NODE, **changes),
    )


def inputs_of(*hosts, state=MemberState.VOTING, voters=NAMES, **recorded):
    wanted = load(FILE).spec
    ids = tuple((name, f"a{name[1]}") for name in voters)
    records = RecordedState("", "c1", ids, formed=True, **recorded)
    found = tuple(Known(each) if each else Unknown("it is off") for each in hosts)
    observed = Observation(
        tuple(zip(NAMES, found, strict=True)),
        EtcdObservation(Unknown("not asked"), ()),
        Membership.from_states(dict.fromkeys(voters, state)),
    )
    return PlanningInput(wanted, observed, records, NOW, all_files(wanted, records))


def steps_of(found):
    assert found.refusals == ()
    return [each.step for each in found.steps]


def entry(number, *, started=True, learner=False):
    peer, client = (f"https://10.0.0.{number}:{port}" for port in (2380, 2379))
    name, urls = (f"n{number}", (client,)) if started else ("", ())
    return MemberEntry(number, name, (peer,), urls, learner)
