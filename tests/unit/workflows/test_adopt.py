"""Adopting a cluster that another tool has built: etcdpilot writes a cluster file for it, and the
first plan for this file is empty."""

from __future__ import annotations

import json
import re
from collections.abc import Callable
from copy import replace
from datetime import UTC, datetime, timedelta
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest
from click.testing import CliRunner

from etcdpilot.cli.main import main
from etcdpilot.clusterfile.adopted_cluster_file import adopted_file
from etcdpilot.clusterfile.edit import add_member
from etcdpilot.clusterfile.load import load
from etcdpilot.clusterfile.write import BACKUP_SECTION
from etcdpilot.etcd.cluster_connection import TlsCredentials
from etcdpilot.hosts.cluster_hosts import hosts_of
from etcdpilot.model.errors import Refused
from etcdpilot.model.etcd.versions import Version
from etcdpilot.model.knowledge import Absent, Known, Unknown
from etcdpilot.model.plans.plans import Plan, PlanningInput
from etcdpilot.model.spec.certificates import AuthoritySpec, CertificateSpec
from etcdpilot.model.spec.cluster_spec import Adopted, ClusterSpec
from etcdpilot.model.spec.issuers import installed_issuer
from etcdpilot.model.spec.logins import HostArgument
from etcdpilot.model.state.adoptable import AdoptedCluster
from etcdpilot.model.state.installed import InstalledMember
from etcdpilot.model.state.membership import Membership, MemberState
from etcdpilot.model.state.observation import (
    EtcdObservation,
    HostObservation,
    InstalledEtcd,
    Observation,
    Process,
)
from etcdpilot.model.steps.adoption_steps import MoveIntoService, TryServices
from etcdpilot.model.steps.certificate_steps import AdvanceCaRotation
from etcdpilot.model.steps.member_steps import MoveLeader
from etcdpilot.model.steps.steps import (
    EnableServices,
    InstallBinaries,
    RestartMember,
    SaveSnapshot,
    StartMembers,
    StopMembers,
    WriteFiles,
)
from etcdpilot.observing.installed.adoptable_members import for_adoption, members_in_force
from etcdpilot.pki.authority import issue, make_authority
from etcdpilot.planning.checks.adopted_checks import comparable
from etcdpilot.planning.commands.apply import plan
from etcdpilot.planning.commands.rescue_plan import rescue_plan
from etcdpilot.planning.commands.restart_plans import restart_plan, stop_plan
from etcdpilot.planning.commands.rotation_plan import renewal_plan, rotation_plan
from etcdpilot.planning.converge.destroy_plan import destroy_plan
from etcdpilot.rendering.options import initial_cluster, member_options
from etcdpilot.rendering.process_options import options_that_differ, running_options
from etcdpilot.state.directory import KeptPair, StateFolder
from etcdpilot.state.records import MACHINES
from etcdpilot.workflows.context import adopted_state
from etcdpilot.workflows.context.machines import document_of
from etcdpilot.workflows.members import adopt_cluster
from etcdpilot.workflows.members.move_to_hosts import next_name
from lab.support.paths import TESTS
from tests.support.doubles.clock import EPOCH
from tests.support.doubles.scenario import Scenario
from tests.support.doubles.simulated_certificates import simulated_facts
from tests.support.states import writing
from tests.unit.clusters import SERVICE, member
from tests.unit.observing.fake_machine import FakeMachine, adoptable
from tests.unit.planning.formed_cluster import formed

# What /proc shows of etcd on hosts that other tools have set up.
RECORDED = TESTS / "data" / "adopting"
LAYOUTS = sorted(path.stem for path in RECORDED.glob("*.json"))


def recorded(layout: str) -> InstalledMember:
    process = json.loads((RECORDED / f"{layout}.json").read_text())
    config, unit = process.pop("config"), process.pop("unit")
    with TemporaryDirectory() as folder:
        machine = FakeMachine(Path(folder))
        machine.start(**process, unit=f"{unit or 'ssh'}.service")
        machine.write("/etc/etcd/etcd.yaml", config)
        if unit:
            machine.unit(unit, process["words"][0])
        (found,) = members_in_force(machine)
    return for_adoption(found, HostArgument("", "", "10.77.0.11", 0))


def described(member: InstalledMember, ca_key: str = "") -> ClusterSpec:
    text = adopted_file(AdoptedCluster("prod", "c1", "3.5.30", (member,), ca_key))
    return load(text).spec


@pytest.mark.parametrize("layout", LAYOUTS)
def test_the_cluster_file_of_an_adopted_member_gives_it_the_same_options(layout: str) -> None:
    running = recorded(layout)
    spec = described(running)
    (member,) = spec.members
    recorded_state = Scenario().cluster.recorded
    wanted = member_options(spec, member, initial_cluster(spec, recorded_state))
    differing = options_that_differ(
        comparable(spec, wanted), comparable(spec, running.options), spec.version
    )
    assert differing == ()
    assert member.paths.data == running.data and member.service.user == running.user


def test_new_members_run_as_their_own_user_although_the_adopted_ones_run_as_root() -> None:
    first = replace(recorded("kubespray"), user="root")
    text = adopted_file(AdoptedCluster("prod", "c1", "3.5.30", (first,)))
    members = load(add_member(text, {"name": "etcd-9", "host": "10.77.0.19"})).spec.members
    assert [member.service.user for member in members] == ["root", "etcd"]


def test_adopt_says_that_a_release_is_not_supported(monkeypatch: pytest.MonkeyPatch) -> None:
    cluster = AdoptedCluster("prod", "c1", "3.2.21", (recorded(LAYOUTS[0]),))
    text = adopted_file(cluster)

    async def describe(asked):
        return adopt_cluster.Adoption(text, cluster)

    monkeypatch.setattr("etcdpilot.workflows.members.adopt_cluster.describe", describe)
    ended = CliRunner().invoke(main, ["adopt", "10.77.0.11"])
    assert ended.stdout == f"{text}{BACKUP_SECTION}\n" and "older than 3.4" in ended.stderr


def test_every_layout_of_other_tools_is_tested() -> None:
    assert len(LAYOUTS) == 9


def test_without_the_ca_key_the_certificates_of_an_adopted_cluster_are_not_managed() -> None:
    spec = described(recorded("kubespray"))
    (member,) = spec.members
    assert spec.tls.issuer == installed_issuer()
    assert spec.certificate_paths(member).server_cert.startswith("/etc/ssl/etcd/ssl/member-")


def test_with_the_ca_key_etcdpilot_issues_certificates() -> None:
    spec = described(recorded("etcdadm"), ca_key="/etc/etcd/pki/ca.key")
    assert spec.tls.issuer.issues_here and spec.tls.single_authority
    assert spec.adopted == Adopted("c1", "/etc/etcd/pki/ca.key")


@pytest.mark.parametrize(
    ("options", "why"),
    [
        ({"auto-tls": "true"}, "creates its own certificates"),
        ({"auto-tls": "True"}, "creates its own certificates"),
        ({"cert-file": "/a.pem"}, "CA of its server certificate was not found"),
    ],
)
def test_a_member_that_cannot_be_managed_is_refused_with_the_reason(
    options: dict[str, str], why: str
) -> None:
    login = HostArgument("", "", "10.0.0.11", 0)
    with pytest.raises(Refused) as refused:
        described(adoptable(login, "etcd", "etcd", "/var/lib/etcd", options))
    assert why in refused.value.why


def test_api_servers_found_beside_members_are_listed_with_their_ssh_logins() -> None:
    first = recorded("etcdadm")
    second = replace(first, login=HostArgument("", "", "10.77.0.12", 0))
    third = replace(first, login=HostArgument("", "admin", "10.77.0.13", 2222))
    found = AdoptedCluster("prod", "c1", "3.5.30", (first,), api_servers=(first, second, third))
    consumers = load(adopted_file(found)).spec.consumers
    assert [(each.host, each.ssh.user, each.ssh.port) for each in consumers] == [
        ("10.77.0.11", "", 22),
        ("10.77.0.12", "", 22),
        ("10.77.0.13", "admin", 2222),
    ]


def test_a_configuration_file_replaces_all_other_options() -> None:
    text = "name: a\ndata-dir: data\npeer-transport-security: {client-cert-auth: true, cert-file: p.crt}\n"
    process = Process(1, "/e", ("--name=b",), (), directory="/srv", config=text)
    assert running_options(process) == {
        "name": "a",
        "data-dir": "/srv/data",
        "peer-client-cert-auth": "true",
        "peer-cert-file": "p.crt",
    }


# Plans


def adopted(made: Scenario, **options: str) -> tuple[ClusterSpec, Observation]:
    """The cluster of the scenario as if another tool had built it: its hosts have no files of
    etcdpilot."""
    observed = made.cluster.observation()
    data = next(iter(observed.reachable.values())).data
    wanted = replace(made.cluster.wanted, adopted=Adopted(data.cluster_id))
    hosts = tuple(
        (name, Known(foreign(host.value, options)) if isinstance(host, Known) else host)
        for name, host in observed.hosts
    )
    return wanted, replace(observed, hosts=hosts)


def inputs_of(made: Scenario, wanted: ClusterSpec, observed: Observation) -> PlanningInput:
    return replace(made.cluster.inputs(), wanted=wanted, observed=observed)


def foreign(host: HostObservation, options: dict[str, str]) -> HostObservation:
    assert host.process is not None
    flags = tuple(f"--{name}={value}" for name, value in options.items())
    arguments = (*host.process.arguments, *flags)
    process = replace(host.process, executable="/opt/bin/etcd", arguments=arguments)
    return replace(
        host, files=(), certificates=(), binary=Absent(), marker=Absent(), process=process
    )


def test_the_first_plan_for_adopted_members_is_empty() -> None:
    made = formed()
    wanted, observed = adopted(made)
    found = plan(inputs_of(made, wanted, observed))
    assert not found.steps and not found.refusals


def test_an_adopted_member_gets_the_files_of_etcdpilot_when_a_change_restarts_it() -> None:
    made = formed()
    wanted, observed = adopted(made, **{"snapshot-count": "5000"})
    found = plan(inputs_of(made, wanted, observed))
    steps = [each.step for each in found.steps]
    restarted = [step.member for step in steps if isinstance(step, RestartMember)]
    assert sorted(restarted) == sorted(made.names)
    for name in restarted:
        written = next(
            files
            for step in steps
            if isinstance(step, WriteFiles)
            for member, files in step.files
            if member == name
        )
        assert any(re.search(r"etcdpilot\.json$", file.path) for file in written)


def test_a_restart_gives_an_adopted_member_the_files_of_etcdpilot() -> None:
    made = formed()
    wanted, observed = adopted(made)
    steps = [each.step for each in restart_plan(inputs_of(made, wanted, observed)).steps]
    for name in made.names:
        mine = [step for step in steps if name in step.hosts]
        kinds = [type(step) for step in mine if not isinstance(step, MoveLeader)]
        assert kinds == [InstallBinaries, WriteFiles, RestartMember]


def test_certificates_are_renewed_once_adopted_members_use_those_of_etcdpilot() -> None:
    made = Scenario()
    for command in ("certificates", "apply"):
        made.say(command)
    inputs = inputs_of(made, *adopted(made))
    for found in (renewal_plan(inputs), rotation_plan(inputs)):
        assert not found.steps and "etcdpilot restart" in str(found.refusals[0].remedy)


@pytest.mark.parametrize("new_authority", [False, True])
def test_a_rescue_gives_adopted_members_the_files_of_etcdpilot(new_authority: bool) -> None:
    made = Scenario()
    for command in ("certificates", "apply", "all-end", "rescue"):  # only for the operator
        made.say(command)
    inputs = inputs_of(made, *adopted(made))
    found = rescue_plan(inputs, new_authority=new_authority)
    steps = [each.step for each in found.steps if not isinstance(each.step, AdvanceCaRotation)]
    assert not found.refusals
    assert isinstance(steps[0], TryServices)
    steps = steps[1:]
    assert [type(each) for each in steps] == [
        StopMembers,
        InstallBinaries,
        WriteFiles,
        StartMembers,
        *([SaveSnapshot] if new_authority else []),
    ]
    written = next(step for step in steps if isinstance(step, WriteFiles))
    assert all(inputs.files[name] == files for name, files in written.files)


def test_members_are_not_stopped_when_only_the_certificate_of_etcdpilot_has_expired() -> None:
    made = formed()
    wanted, observed = adopted(made, **{"snapshot-count": "5000"})
    wanted = replace(wanted, tls=replace(wanted.tls, issuer=installed_issuer()))
    silent = Membership(tuple((name, MemberState.DOWN) for name in made.names))
    observed = replace(
        observed, etcd=EtcdObservation(Unknown("it refuses us"), ()), membership=silent
    )
    inputs = inputs_of(made, wanted, observed)
    ended = simulated_facts((("CN", "a"),), "ca", EPOCH - timedelta(days=365), EPOCH)
    found = plan(replace(inputs, recorded=replace(inputs.recorded, operator=ended)))
    assert not found.steps and "certificates of paper expired" in found.refusals[0].what


@pytest.mark.parametrize(("left", "copied"), [(timedelta(days=30), False), (timedelta(0), True)])
async def test_the_copied_certificate_of_a_member_is_copied_again_before_it_expires(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, left: timedelta, copied: bool
) -> None:
    now = datetime.now(UTC)
    authority = make_authority(AuthoritySpec("ca", "ca"), now - timedelta(days=9))
    spec = CertificateSpec.of_client("a")

    def issued(ends: datetime) -> TlsCredentials:
        begins = now - timedelta(days=9)
        made = issue(authority, replace(spec, lifetime=ends - begins), begins)
        return TlsCredentials(authority.certificate_pem, made.certificate_pem, made.key_pem)

    async def nothing(*_: object) -> tuple[None, None]:
        return None, None

    async def newest(*_: object) -> TlsCredentials:
        return new

    old, new = issued(now + left), issued(now + timedelta(days=90))
    state = StateFolder(tmp_path / "state")
    writing(state).write_operator(
        KeptPair(old.certificate.decode(), old.key.decode()), old.ca.decode()
    )
    monkeypatch.setattr(adopted_state, "found_members", nothing)
    monkeypatch.setattr(adopted_state, "best_trust", newest)
    wanted = described(recorded("kubespray"))
    await adopted_state.renew_copy(wanted, state, hosts_of(wanted))
    assert state.operator().certificate.encode() == (new if copied else old).certificate


def test_files_that_etcdpilot_did_not_install_are_not_removed() -> None:
    made = formed()
    wanted, observed = adopted(made)
    found = destroy_plan(inputs_of(made, wanted, observed), frozenset(), contained=False)
    assert not found.steps and "etcdpilot restart" in str(found.refusals[0].remedy)


@pytest.mark.parametrize(
    ("names", "following"),
    [
        (("etcd-0", "etcd-1"), "etcd-2"),
        (("node01", "node09"), "node10"),
        (("infra",), "etcd-0"),
    ],
)
def test_new_members_are_named_like_the_existing_ones(
    names: tuple[str, ...], following: str
) -> None:
    assert next_name(names) == following


async def test_a_process_whose_options_cannot_be_read_is_not_adopted(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    options = {"name": "a", "advertise-client-urls": "://;"}

    async def read_hosts_of(hosts: adopt_cluster.Hosts) -> tuple[list[InstalledMember], list]:
        return [adoptable(login, "", "nobody", "/tmp/x", options) for login in hosts], []

    monkeypatch.setattr(adopt_cluster, "read_hosts_of", read_hosts_of)
    with pytest.raises(Refused, match="options that cannot be read"):
        await adopt_cluster.describe(adopt_cluster.AdoptionOptions(("10.0.0.1",)))


def test_a_repeated_migration_still_says_what_kubeadm_needs(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """After an interruption, the cluster file may not contain the old members any more."""
    monkeypatch.setattr("etcdpilot.cli.migrate.change_cluster", lambda *_: None)
    file, state = tmp_path / "cluster.yaml", StateFolder(tmp_path / "state")
    file.write_text("name: prod\netcd: {version: 3.6.18}\nmembers: [{name: b, host: 10.0.0.2}]\n")
    pod = replace(SERVICE, unit="/etc/kubernetes/manifests/etcd.yaml")
    writing(state).write(MACHINES, [document_of(member(0, service=pod))])
    words = ["migrate", "--to", "10.0.0.2", "--yes", "-f", str(file), "--state", str(state.root)]
    result = CliRunner().invoke(main, words)
    assert "upload-certs --config kubeadm-config.yaml" in result.output, result.exception


def started_without_service(host: HostObservation) -> HostObservation:
    """As if somebody had started its etcd by hand: no unit exists."""
    assert host.process is not None
    own = InstalledEtcd(
        unit="",
        file="",
        running=True,
        enabled=False,
        program="/opt/bin/etcd",
        version="3.5.30",
        data="/var/lib/etcd",
        has_data=True,
        member_id=host.data.member_id,
        cluster_id=host.data.cluster_id,
        ports=(2379, 2380),
        marker=Absent(),
        pid=77,
    )
    service = replace(host.service, fragment="", enabled=False, active="inactive")
    return replace(host, process=None, service=service, etcds=(own,), busy_ports=(2379, 2380))


def by_hand(made: Scenario, *, running: bool = True, files: bool = False) -> PlanningInput:
    """`files`: an interrupted `apply` has already written those of etcdpilot."""
    wanted, observed = adopted(made)
    real = made.cluster.observation().reachable
    hosts = {name: started_without_service(host) for name, host in observed.reachable.items()}
    if files:
        hosts = {
            name: replace(host, files=real[name].files, marker=real[name].marker)
            for name, host in hosts.items()
        }
    if not running:
        hosts = {name: replace(host, etcds=(), busy_ports=()) for name, host in hosts.items()}
        made.cluster.recorded = replace(made.cluster.recorded, formed=True)
        silent = EtcdObservation(Unknown("no member answers"), ())
        states = dict.fromkeys(made.names, MemberState.DOWN)
        observed = replace(observed, etcd=silent, membership=Membership.from_states(states))
    known = tuple((name, Known(host)) for name, host in hosts.items())
    return inputs_of(made, wanted, replace(observed, hosts=known))


@pytest.mark.parametrize("files", [False, True])
@pytest.mark.parametrize("planner", [plan, restart_plan])
def test_members_that_were_started_by_hand_move_into_their_services(
    files: bool, planner: Callable[[PlanningInput], Plan]
) -> None:
    found = planner(by_hand(formed(), files=files))
    moved = [each.step.member for each in found.steps if isinstance(each.step, MoveIntoService)]
    assert not found.refusals and sorted(moved) == ["a", "b", "c"]


def test_a_restart_does_not_upgrade_members_that_were_started_by_hand() -> None:
    """An interrupted `restart` has written their files, and then the cluster file has changed."""
    inputs = by_hand(formed(), files=True)
    newer = replace(inputs, wanted=replace(inputs.wanted, version=Version(3, 6, 18)))
    kinds = {type(each.step) for each in restart_plan(newer).steps}
    assert MoveIntoService in kinds and not kinds & {InstallBinaries, WriteFiles}


def test_members_that_were_started_by_hand_get_their_services_after_a_reboot() -> None:
    found = plan(by_hand(formed(), running=False))
    kinds = [type(each.step) for each in found.steps]
    assert not found.refusals
    assert kinds == [InstallBinaries, WriteFiles, StartMembers, EnableServices]


def test_down_says_that_it_cannot_stop_members_that_were_started_by_hand() -> None:
    refusals = stop_plan(by_hand(formed()), because="it was requested").refusals
    assert refusals and "etcdpilot restart" in str(refusals[0].remedy)
