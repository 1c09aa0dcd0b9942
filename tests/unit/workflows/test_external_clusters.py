"""Clusters that etcdpilot does not manage: how a command selects one, and how it connects to the
members."""

from __future__ import annotations

from pathlib import Path

import pytest
from click.testing import CliRunner

from etcdpilot.cli.main import main
from etcdpilot.clusterfile.load import load
from etcdpilot.console.selecting.endpoint_selection import ClusterOptions, choose_cluster
from etcdpilot.etcd.call_errors import Failure, TlsProblem, Unavailable
from etcdpilot.etcd.endpoints import Endpoint
from etcdpilot.model.errors import Refused, SpecError
from etcdpilot.model.etcd.answers import MemberEntry
from etcdpilot.model.spec.cluster_spec import ClientAccess
from etcdpilot.model.unreachable import NoAnswer
from etcdpilot.observing.members.external_endpoints import endpoints_of, names_of
from etcdpilot.workflows.context.external import option_for

OURS = "name: prod\netcd: {version: 3.5.37}\nmembers: [{name: etcd-0, host: 10.0.0.1}]\n"
GIVEN = ClusterOptions(("https://10.9.9.9:2379",))


def entry(member_id: int, name: str, host: str, client: str = "") -> MemberEntry:
    urls = (client or f"http://{host}:2379",) if name else ()
    return MemberEntry(member_id, name, (f"http://{host}:2380",), urls, False)


@pytest.fixture(autouse=True)
def empty_folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.chdir(tmp_path)
    for name in ("ENDPOINTS", "CACERT", "CERT", "KEY", "USER", "PASSWORD"):
        monkeypatch.delenv(f"ETCDCTL_{name}", raising=False)
    return tmp_path


def test_endpoints_override_a_cluster_file_and_variables_add_credentials(
    empty_folder: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (empty_folder / "cluster.yaml").write_text(OURS)
    monkeypatch.setenv("ETCDCTL_ENDPOINTS", "https://10.1.1.1:2379")
    monkeypatch.setenv("ETCDCTL_CACERT", "ca.crt")
    monkeypatch.setenv("ETCDCTL_USER", "ann:secret")
    found = choose_cluster(None, None, GIVEN)
    assert found.access == ClientAccess(GIVEN.endpoints, cacert="ca.crt", user="ann")
    assert found.login() == ("ann", "secret") and not found.has_file


def test_a_cluster_file_overrides_the_variables_of_etcdctl_with_a_message(
    empty_folder: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    (empty_folder / "cluster.yaml").write_text(OURS)
    monkeypatch.setenv("ETCDCTL_ENDPOINTS", "https://10.1.1.1:2379")
    assert choose_cluster(None, None, ClusterOptions()).owns_configuration
    assert "not ETCDCTL_ENDPOINTS" in capsys.readouterr().err
    for same in ("https://10.0.0.1:2379", "10.0.0.1:2379"):
        monkeypatch.setenv("ETCDCTL_ENDPOINTS", same)
        choose_cluster(None, None, ClusterOptions())
    choose_cluster("cluster.yaml", None, ClusterOptions())
    assert capsys.readouterr().err == ""


def test_without_a_cluster_file_the_variables_of_etcdctl_are_used(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setenv("ETCDCTL_ENDPOINTS", "10.1.1.1:2379, 10.1.1.2:2379")
    found = choose_cluster(None, None, ClusterOptions(user="ann"))
    assert found.access == ClientAccess(("10.1.1.1:2379", "10.1.1.2:2379"), user="ann")


def test_a_certificate_and_its_key_come_from_the_same_source() -> None:
    """A key from the variables does not belong to a certificate from an option."""
    variables = ClusterOptions(cert="a.crt", key="a.key")
    assert ClusterOptions(cert="b.crt").completed(variables).key is None
    assert ClusterOptions(cacert="ca.crt").completed(variables).key == "a.key"


async def test_a_member_that_advertises_localhost_is_contacted_at_its_peer_address() -> None:
    members = (
        entry(1, "a", "10.0.0.1", "http://localhost:2379"),
        entry(2, "b", "10.0.0.2", "http://127.0.0.1:2479"),
    )
    found = await endpoints_of(members, {1: Endpoint("10.0.0.1", 2379, False)}, {})
    assert {member: way.address for member, way in found.items()} == {
        1: "10.0.0.1:2379",
        2: "10.0.0.2:2479",
    }


async def test_local_members_are_contacted_at_their_advertised_address() -> None:
    found = await endpoints_of((entry(1, "a", "127.0.0.1", "http://127.0.0.1:2479"),), {}, {})
    assert found[1].address == "127.0.0.1:2479"


async def test_a_member_whose_name_does_not_resolve_is_contacted_by_address() -> None:
    """The certificate of the member must still be valid for the name."""
    members = (entry(1, "a", "10.0.0.1", "https://etcd-a.invalid:2379"),)
    found = await endpoints_of(members, {}, {})
    assert found[1] == Endpoint("10.0.0.1", 2379, True, "etcd-a.invalid")


@pytest.mark.parametrize("scheme", ["https", "http"])
async def test_no_password_is_sent_over_http_to_a_cluster_that_uses_https(
    scheme: str,
) -> None:
    """Some members advertise http://localhost:2379 by mistake. Any user of this machine may listen
    there and receive the password."""
    given = {"given": Endpoint.parse(f"{scheme}://10.0.0.1:2379")}
    found = await endpoints_of((entry(1, "a", "127.0.0.1"),), {}, given)
    assert found[1].secure == (scheme == "https")


def test_members_with_the_same_name_are_shown_by_id() -> None:
    """`default` is the name that etcd gives to a member without one."""
    members = (entry(1, "default", "a"), entry(2, "default", "b"), entry(3, "c", "c"))
    assert names_of((*members, entry(4, "", "d"))) == {
        1: "1",
        2: "2",
        3: "c",
        4: "4",
    }


EXTERNAL = "name: old\nhosts: {kind: external}\naccess: {endpoints: ['https://10.1.1.1:2379']}\n"


@pytest.mark.parametrize("command", [["apply"], ["restart"], ["pki", "renew"], ["destroy"]])
def test_a_command_that_needs_the_hosts_says_what_to_do_instead(
    command: list[str], empty_folder: Path
) -> None:
    (empty_folder / "cluster.yaml").write_text(EXTERNAL)
    refused = CliRunner().invoke(main, command).exception
    assert isinstance(refused, Refused)
    assert " ".join(command) in refused.what and refused.remedy


def test_a_cluster_file_can_describe_an_external_cluster(empty_folder: Path) -> None:
    (empty_folder / "cluster.yaml").write_text(EXTERNAL)
    found = choose_cluster(None, None, ClusterOptions(user="ann"))
    assert found.has_file and not found.owns_configuration
    assert (found.name, found.access) == (
        "old",
        ClientAccess(("https://10.1.1.1:2379",), user="ann"),
    )
    assert found.state == empty_folder / ".etcdpilot" / "old"


@pytest.mark.parametrize(
    ("text", "what"),
    [
        ("name: a\nhosts: {kind: external}\n", "access"),
        ("name: a\naccess: {endpoints: ['http://a:1']}\n", "hosts: {kind: external}"),
        (EXTERNAL + "tls: {mode: off}\n", "does not belong"),
        (EXTERNAL + "members: [{name: a}]\n", "does not belong"),
        (EXTERNAL.replace("]}", "], cert: a}"), "both cert and key"),
    ],
)
def test_a_key_that_an_external_cluster_cannot_have_is_refused(text: str, what: str) -> None:
    with pytest.raises(SpecError) as found:
        load(text)
    assert what in str(found.value)


@pytest.mark.parametrize(
    ("failure", "option"),
    [
        (Failure("https://a:1", "UNAVAILABLE", "", tls=TlsProblem.WRONG_AUTHORITY), "--cacert"),
        (Failure("https://a:1", "UNAVAILABLE", "", tls=TlsProblem.CLIENT_REFUSED), "--cert"),
        (Failure("http://a:1", "UNAVAILABLE", "", kind=NoAnswer.CLOSED), "https://"),
        (Failure("https://a:1", "UNAVAILABLE", "Connection refused"), ""),
    ],
)
def test_a_failed_connection_names_the_missing_option(failure: Failure, option: str) -> None:
    assert option in option_for(Unavailable("KV/Range", "no", failure))
    assert bool(option) == bool(option_for(Unavailable("KV/Range", "no", failure)))
