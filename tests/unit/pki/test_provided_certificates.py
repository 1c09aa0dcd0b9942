"""Certificates that the user provides or requests: the cluster file, the files of a member, and
what a plan checks on the hosts."""

from __future__ import annotations

from copy import replace
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest

from etcdpilot.clusterfile.load import load
from etcdpilot.console.changing.plan_output import built_text
from etcdpilot.model.errors import SpecError
from etcdpilot.model.knowledge import Absent
from etcdpilot.model.spec.certificates import AuthoritySpec
from etcdpilot.model.spec.cluster_spec import CertificateFiles, ClusterSpec, TlsSpec
from etcdpilot.model.spec.host_files import LeafCertificate, ProvidedFile
from etcdpilot.model.spec.issuers import GivenFiles, GivenObservation, given_issuer
from etcdpilot.model.state.observation import (
    DataObservation,
    HostObservation,
    Machine,
    ServiceObservation,
)
from etcdpilot.model.state.recorded_state import AuthorityKept, RecordedState
from etcdpilot.model.steps.certificate_steps import CreateAuthorities
from etcdpilot.model.steps.steps import StartMembers, WriteFiles
from etcdpilot.planning.commands.apply import plan
from etcdpilot.rendering.certificate_files import certificate_files, wanted_requests
from etcdpilot.rendering.options import member_options
from etcdpilot.rendering.schedule import etcdctl
from etcdpilot.workflows.pki.certificate_requests import import_certificates, make_requests
from tests.support.outside_ca import OutsideCa
from tests.support.states import writing
from tests.unit.clusters import cluster, initial, member, observation, planning_input

NOW = datetime(2030, 1, 1, tzinfo=UTC)
MACHINE = Machine("amd64", "Linux", 252, 4, 16 * 2**30, NOW.timestamp(), False, (), 2**40)
EMPTY = RecordedState("token", "c1", (("etcd-0", "1"), ("etcd-1", "2"), ("etcd-2", "3")))
HEAD = "name: prod\netcd: {version: 3.5.30, source: wheel}\n"
MEMBERS = (
    "members: [{name: a, host: 10.0.0.1}, {name: b, host: 10.0.0.2}, {name: c, host: 10.0.0.3}]\n"
)
GIVEN = (
    "given: {server-cert: 'pki/{name}.crt', server-key: 'pki/{name}.key', client-ca: pki/ca.crt, "
    "operator-cert: pki/root.crt, operator-key: pki/root.key}"
)


def tls_of(text: str) -> TlsSpec:
    return load(f"{HEAD}tls: {{{text}}}\n{MEMBERS}", folder="/srv").spec.tls


def told(text: str) -> str:
    """All problems of the cluster file, or all warnings if it has no problems."""
    try:
        loaded = load(f"{HEAD}tls: {{{text}}}\n{MEMBERS}", folder="/srv")
    except SpecError as error:
        return "\n".join(map(str, error.problems))
    return "\n".join(f"{each.path} {each.what}" for each in loaded.warnings)


# ---- the cluster file ----


def test_peers_use_the_server_certificate_if_no_other_is_provided():
    given = tls_of(GIVEN).issuer.provided_files
    assert given is not None and not given.imported
    assert given.of("peer_cert", "b") == given.of("server_cert", "b") == "/srv/pki/b.crt"
    assert (
        given.peer_ca == "/srv/pki/ca.crt" and given.of("operator_key", "b") == "/srv/pki/root.key"
    )


def test_certificates_for_requests_are_read_from_the_state_directory():
    given = tls_of("certificates: requested").issuer.provided_files
    assert (
        given is not None and given.imported and given.of("peer_key", "a") == "imported/a-peer.key"
    )


def test_old_certificates_may_be_imported_again_together_with_the_new_ones(tmp_path: Path):
    wanted = load(f"{HEAD}tls: {{certificates: requested}}\n{MEMBERS}").spec
    now, root = datetime.now(UTC), tmp_path / "state"
    outside = OutsideCa.make(tmp_path / "outside", now - timedelta(days=9))
    chain = (tmp_path / "outside" / "chain.crt").read_bytes()

    def signed(owners: tuple[str, ...], ago: timedelta) -> list[tuple[str, bytes]]:
        made = make_requests(wanted, writing(root), owners, {}, now)
        return [(each.name, outside.sign(each.path, ago=ago).read_bytes()) for each in made]

    def taken(files: list[tuple[str, bytes]]) -> None:
        files = [("chain", chain), *files]
        import_certificates(wanted, writing(root), files, chain, None, now)

    old = signed((), timedelta(days=2))
    taken(old)
    new = signed(("a",), timedelta(days=1))
    taken(old)  # by mistake: the keys of the new ones are kept
    taken([*new, *old])
    for name, certificate in new:
        assert (root / "imported" / f"{name}.crt").read_bytes().startswith(certificate)
    assert not list((root / "requests").iterdir())


def test_an_intermediate_ca_signs_for_peers_and_clients():
    tls = tls_of("signer: {cert: ca.crt, key: ca.key}, authority-passphrase: true")
    signer = tls.issuer.provided_authority
    assert (signer.certificate, signer.key) == (
        "/srv/ca.crt",
        "/srv/ca.key",
    )
    assert tls.single_authority and tls.sealed


@pytest.mark.parametrize(
    ("text", "words"),
    [
        ("certificates: given", "tls.given — is missing"),
        (f"certificates: requested, {GIVEN}", "can only be used with `certificates: given`"),
        (
            f"signer: {{cert: a, key: b}}, {GIVEN}",
            "tls.signer — can only sign certificates that etcdpilot creates",
        ),
        (
            "signer: {cert: a, key: b}, authorities: separate",
            "the same signer signs for peers and clients",
        ),
        (
            "certificates: requested, profile: shared",
            "cannot be `shared` with `certificates: requested`",
        ),
        (GIVEN.replace("client-ca", "peer-cert: pki/p.crt, client-ca"), "write both, or neither"),
        (
            GIVEN.replace("client-ca", "peer-ca: pki/other.crt, client-ca")
            + ", files: {client-ca: x, peer-ca: x}",
            "would be installed as x, like client-ca",
        ),
        ("given: {server-cert: a}", "server-key"),
        (GIVEN.replace("pki/{name}.key", "pki/$(id).key"), "is not a path"),
        (GIVEN.replace("pki/{name}.key", "pki/{host}.key"), "is not a path"),
        (GIVEN.replace("pki/ca.crt", "'pki/{name}-ca.crt'"), "is not a path"),
        (GIVEN.replace("'pki/{name}.key'", "pki/one.key"), "to act as any member"),
        (GIVEN, "accepted on the peer ports"),
        (f"{GIVEN}, key: rsa-2048", "not created by etcdpilot"),
        (
            "certificates: requested, lifetime: {leaf: 2y}",
            "not created by etcdpilot",
        ),
    ],
)
def test_tls_settings_that_conflict_are_reported_with_their_line(text: str, words: str):
    assert words in told(text)


# ---- the files of a member ----


def of_others(**changes: str) -> ClusterSpec:
    paths = {role: f"/srv/{{name}}/{role}" for role in GivenFiles.__struct_fields__}
    paths |= {
        role: f"/srv/{role}" for role in ("client_ca", "peer_ca", "operator_cert", "operator_key")
    }
    return cluster(tls={"issuer": given_issuer(GivenFiles(**(paths | changes)))})


def test_provided_certificates_are_installed_with_the_right_owner_and_mode():
    spec = of_others()
    files = {
        file.path.rpartition("/")[2]: file for file in certificate_files(spec, spec.members[1])
    }
    assert list(files) == [
        "peer-ca.crt",
        "client-ca.crt",
        "server.crt",
        "server.key",
        "peer.crt",
        "peer.key",
    ]
    assert files["peer.key"].content == ProvidedFile("/srv/etcd-1/peer_key", "peer_key")
    assert {
        name: (file.mode, file.owner) for name, file in files.items() if name.startswith("server")
    } == {
        "server.crt": (0o644, "root"),
        "server.key": (0o600, "etcd"),
    }


def test_the_client_key_on_a_member_is_readable_only_by_root():
    spec = of_others()
    spec = replace(spec, tls=replace(spec.tls, client_file="client"))
    files = {
        file.path.rpartition("/")[2]: file for file in certificate_files(spec, spec.members[0])
    }
    assert files["client.key"].content == ProvidedFile("/srv/operator_key", "operator_key")
    assert (files["client.key"].mode, files["client.key"].owner) == (0o600, "root")


def test_scheduled_backups_use_the_given_client_certificate():
    spec = of_others()
    spec = replace(spec, tls=replace(spec.tls, client_file="client"))
    own = CertificateFiles(server_cert="a.pem", server_key="a-key.pem")
    for each in (spec.members[0], replace(spec.members[0], files=own)):
        written = {file.path for file in certificate_files(spec, each)}
        *_, cert, key = etcdctl(spec, each)
        assert (cert, key) == ("--cert=/etc/etcd/tls/client.crt", "--key=/etc/etcd/tls/client.key")
        assert {"/etc/etcd/tls/client.crt", "/etc/etcd/tls/client.key"} <= written


def test_the_common_name_of_peers_is_checked_only_if_the_file_sets_it():
    spec = of_others()
    one = cluster(member(0), tls={"issuer": spec.tls.issuer})
    assert "peer-cert-allowed-cn" not in member_options(one, one.members[0], initial(one))
    named = replace(
        spec, tls=replace(spec.tls, subject=replace(spec.tls.subject, common_name="etcd"))
    )
    assert member_options(named, named.members[0], initial(named))["peer-cert-allowed-cn"] == "etcd"


def test_a_certificate_request_has_the_same_content_as_an_issued_certificate():
    spec = of_others()
    own = {file.path: file.content for file in certificate_files(cluster(), cluster().members[0])}
    asked = {name: wanted for _, name, wanted in wanted_requests(spec)}
    assert list(asked) == [f"etcd-{n}-{role}" for n in range(3) for role in ("server", "peer")] + [
        "operator"
    ]
    assert own["/etc/etcd/tls/server.crt"] == LeafCertificate(asked["etcd-0-server"])
    assert (asked["operator"].common_name, asked["operator"].extended_usages) == (
        "root",
        ("client auth",),
    )


# ---- what a plan checks on the hosts ----


def host(clock: datetime = NOW, *sources: str) -> HostObservation:
    service = ServiceObservation("", False, "inactive", "", 0, ())
    data = DataObservation(False, False, False, 0)
    machine = replace(MACHINE, clock=clock.timestamp())
    return HostObservation(
        machine, (), (), Absent(), service, None, data, Absent(), (), sources=sources
    )


def test_hosts_that_connect_from_their_listed_address_can_start():
    hosts = [host(NOW, f"10.0.0.{11 + number}") for number in range(3)]
    found = plan(planning_input(cluster(), observation(*hosts), EMPTY, NOW))
    assert found.refusals == () and not any("come from" in str(each) for each in found.warnings)
    assert isinstance(found.steps[0].step, CreateAuthorities)
    assert any(isinstance(each.step, StartMembers) for each in found.steps)


def test_a_host_that_connects_from_another_address_is_refused_with_the_setting_to_add():
    hosts = (host(NOW, "10.0.0.11"), host(NOW, "10.0.0.12"), host(NOW, "10.0.0.13", "192.168.7.7"))
    (refused,) = plan(planning_input(cluster(), observation(*hosts), EMPTY, NOW)).refusals
    assert "etcd-2 to its peers come from 192.168.7.7" in refused.what
    assert "extra-names: [192.168.7.7]" in str(refused.remedy)
    third = member(2, extra_names=("192.168.7.7",))
    assert (
        plan(
            planning_input(cluster(member(0), member(1), third), observation(*hosts), EMPTY, NOW)
        ).refusals
        == ()
    )


def test_a_host_that_is_listed_by_name_may_connect_from_any_address():
    named = [
        member(
            n,
            advertise_peer_urls=(f"https://etcd-{n}.example:2380",),
            listen_peer_urls=("https://0.0.0.0:2380",),
        )
        for n in range(3)
    ]
    named = [
        replace(each, advertise_client_urls=(f"https://{each.name}.example:2379",))
        for each in named
    ]
    hosts = [host(NOW, f"192.168.7.{number}") for number in range(3)]
    assert plan(planning_input(cluster(*named), observation(*hosts), EMPTY, NOW)).refusals == ()


@pytest.mark.parametrize(
    ("behind", "words"),
    [(3, ""), (7, "7 minutes behind"), (60 * 30, "30 hours"), (99999, "69 days")],
)
def test_a_host_whose_clock_is_behind_gets_no_certificate_that_is_not_valid_yet(
    behind: int, words: str
):
    hosts = (host(), host(NOW - timedelta(minutes=behind)), host(NOW + timedelta(minutes=30)))
    refusals = plan(planning_input(cluster(), observation(*hosts), EMPTY, NOW)).refusals
    assert bool(refusals) is bool(words)
    assert all(
        f"The clock of etcd-1's host is {words}" in each.what and "10.0.0.12" in str(each.remedy)
        for each in refusals
    )


def test_a_wrong_clock_is_accepted_without_certificates():
    plain = tuple(
        member(
            n,
            **{
                f"{kind}_{who}_urls": (f"http://10.0.0.{11 + n}:23{port}",)
                for kind in ("listen", "advertise")
                for who, port in (("peer", 80), ("client", 79))
            },
        )
        for n in range(3)
    )
    from etcdpilot.model.spec.cluster_spec import TlsMode

    off = cluster(*plain, tls={"mode": TlsMode.OFF})
    hosts = [host(NOW - timedelta(days=3), "192.168.7.7") for _ in range(3)]
    assert plan(planning_input(off, observation(*hosts), EMPTY, NOW)).refusals == ()


@pytest.mark.parametrize(("days", "warned"), [(300, True), (3000, False)])
def test_a_ca_that_expires_is_reported_a_year_before(days: int, warned: bool):
    from etcdpilot.pki.authority import make_authority
    from etcdpilot.pki.certificate_parser import read_certificate

    made = make_authority(AuthoritySpec("peer-ca", "peer ca", lifetime=timedelta(days=days)), NOW)
    kept = AuthorityKept(
        "peer-ca", made.certificate_pem.decode(), read_certificate(made.certificate_pem)
    )
    found = plan(
        planning_input(
            cluster(), observation(host(), host(), host()), replace(EMPTY, authorities=(kept,)), NOW
        )
    )
    assert (
        any("The CA peer-ca and its certificates expire in" in str(each) for each in found.warnings)
        is warned
    )


def test_only_the_provided_certificates_that_were_checked_are_installed():
    observed_files = GivenObservation(
        hashes=(("/srv/etcd-1/server_cert", "d1"), ("/srv/client_ca", "d2"))
    )
    recorded = replace(EMPTY, has_operator=True, given=observed_files)
    found = plan(planning_input(of_others(), observation(host(), host(), host()), recorded, NOW))
    steps = [each.step for each in found.steps if isinstance(each.step, WriteFiles)]
    contents = {
        file.path: file.content
        for name, files in steps[0].files
        if name == "etcd-1"
        for file in files
    }
    assert contents["/etc/etcd/tls/server.crt"] == ProvidedFile(
        "/srv/etcd-1/server_cert", "server_cert", "d1"
    )
    assert contents["/etc/etcd/tls/client-ca.crt"] == ProvidedFile(
        "/srv/client_ca", "client_ca", "d2"
    )
    assert not any(isinstance(each.step, CreateAuthorities) for each in found.steps)


def test_after_the_first_start_nothing_is_said_about_keys_that_etcdpilot_does_not_have() -> None:
    text = built_text(cluster(), Path("state"))
    assert "state export" in text and "pki client NAME" in text and "kv put hello" in text
    issuer = tls_of(GIVEN).issuer
    text = built_text(cluster(tls={"issuer": issuer}), Path("state"))
    assert "state export" not in text and "pki client NAME" not in text and "kv put hello" in text
