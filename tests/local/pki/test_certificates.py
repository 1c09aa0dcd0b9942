"""Certificates of a running cluster: renewing them, replacing the CA, and a rescue after all have
expired, with interruptions."""

from __future__ import annotations

import shutil
import ssl
import stat
import urllib.error
import urllib.request
from collections.abc import Iterator
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest

from etcdpilot.pki.certificate_parser import read_certificate
from etcdpilot.state.directory import StateFolder
from lab.support.etcd_versions import all_versions
from lab.support.extent import LONG, in_turn, only_long
from lab.support.local.changing import EVERY_MOMENT, KILLED
from tests.local.pki.certified_cluster import ACCEPTED, NAMES, REFUSED, Certified
from tests.support.accepted_certificates import (
    CLIENT,
    PEER,
    ended,
    old_authorities,
    repeated_at_most,
)

pytestmark = [
    pytest.mark.local,
    pytest.mark.timeout(1800 if LONG else 240),
]

in_the_long_run = pytest.mark.skipif(
    not LONG, reason="only in the long form of certificate tests: ETCDPILOT_LONG=1"
)


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[Certified]:
    if not all_versions():
        pytest.skip("no etcd on this machine; lab/bin/binaries brings some")
    here = Certified.at(tmp_path)
    yield here
    here.destroy()


@in_the_long_run
def test_local_certificates_are_renewed_without_a_restart(cluster: Certified):
    cluster.begin_with(3)
    before, processes = cluster.leaves(), cluster.members()
    with cluster.under_load() as seen:
        cluster.run("pki", "renew", "--yes")
    repeated_at_most(0, seen)
    assert cluster.members() == processes
    after = cluster.leaves()
    assert set(after) == set(before) and not set(after.values()) & set(before.values())
    report = cluster.run("pki", "status", "-o", "json").document
    shown = [row["shown"] for row in report["certificates"] if row["purpose"] in ("server", "peer")]
    assert shown == [True] * 6
    cluster.assert_healthy_and_unchanged(*NAMES)


@in_the_long_run
def test_after_a_ca_rotation_during_writes_no_member_accepts_the_old_ca(
    cluster: Certified,
):
    cluster.begin_with(3)
    # An attempt at a spare port would count as a repeat.
    members = [f"https://127.0.0.1:{client}" for client, _ in cluster.ports[:3]]
    with cluster.under_load(members) as seen:
        cluster.run("pki", "rotate-ca", "--yes")
    repeated_at_most(1, seen)
    cluster.assert_old_ca_refused()
    assert "nothing expires soon" in cluster.run("pki", "status").out
    cluster.assert_healthy_and_unchanged(*NAMES)


@pytest.mark.quick
def test_a_rotation_that_is_cut_off_is_finished_by_the_same_command(cluster: Certified):
    """The long form kills the command before, during and after every step. The short form kills it
    when a member has new files but is not restarted yet, between two phases, and when the old
    authority is retired."""
    cluster.begin_with(3)
    rotate = ("pki", "rotate-ca", "--yes")
    if LONG:
        cluster.run_with_kills(*rotate, moments=in_turn(EVERY_MOMENT))
    else:
        cluster.kill_at_each_then_finish(
            ("after:3+0.02", "before:6", "after:1", "before:13", "before:6", "after:9"), *rotate
        )
    cluster.assert_old_ca_refused()
    assert cluster.run("pki", "status").code == 0
    cluster.assert_healthy_and_unchanged(*NAMES)


@only_long
def test_a_certificate_without_a_user_is_accepted_over_http_while_access_control_is_on(
    cluster: Certified,
):
    cluster.begin_with(1)
    for words in ("user add root:pw", "user grant-role root root", "auth enable"):
        cluster.run("ctl", "--", *words.split())
    url = f"https://127.0.0.1:{cluster.ports[0][0]}/v3/auth/authenticate"

    def answer(name: str, *options: str) -> str:
        folder = cluster.path / name
        cluster.run("pki", "client", name, "--out", str(folder), *options)
        trust = ssl.create_default_context(cafile=str(folder / "ca.crt"))
        trust.load_cert_chain(folder / f"{name}.crt", folder / f"{name}.key")
        login = urllib.request.Request(url, b'{"name": "root", "password": "pw"}')
        try:
            with urllib.request.urlopen(login, context=trust, timeout=20) as response:
                return str(response.read())
        except urllib.error.HTTPError as error:
            return str(error.read())

    assert "CommonName" in answer("billing")
    assert "token" in answer("web", "--without-user")
    assert "token" in answer("web")  # a renewal keeps --without-user


@in_the_long_run
def test_a_rotation_stops_after_each_phase_so_that_clients_can_follow(cluster: Certified):
    cluster.begin_with(3)
    cluster.run("pki", "client", "app", "--out", str(cluster.path / "app"))
    old = {name: cluster.path / f"old-{name}" for name in (CLIENT, PEER)}
    for name, copy in old.items():
        for suffix in ("crt", "key"):
            shutil.copy(f"{cluster.current(name)}.{suffix}", f"{copy}.{suffix}")

    said = cluster.run("pki", "rotate-ca", "--until", "trusted", "--yes").out
    assert "every member trusts the old and the new CA" in said
    assert (cluster.state / "ca.crt").read_bytes().count(b"BEGIN CERTIFICATE") == 2
    assert cluster.run("pki", "status", code=1).out.count("is not finished") == 1
    assert "Nothing to do" in cluster.run("apply", "--yes").out
    new = cluster.state / "authorities" / "next"
    assert (
        cluster.handshake_outcomes(lambda name: old[name])
        == cluster.handshake_outcomes(lambda name: new / name)
        == ACCEPTED
    )

    before, processes = cluster.leaves(), cluster.members()
    cluster.run("pki", "rotate-ca", "--until", "issued", "--yes")
    assert not set(cluster.leaves().values()) & set(before.values())
    assert cluster.members() == processes
    assert "was signed by the old CA" not in cluster.run("pki", "status", code=1).out

    cluster.run("pki", "delivered", "app")
    cluster.run("pki", "rotate-ca", "--yes")
    cluster.assert_old_ca_refused()
    assert cluster.handshake_outcomes(lambda name: old[name]) == REFUSED
    assert "nothing expires soon" in cluster.run("pki", "status").out
    cluster.assert_healthy_and_unchanged(*NAMES)


@in_the_long_run
def test_one_command_repairs_a_local_cluster_with_expired_certificates(
    cluster: Certified,
):
    old_authorities(StateFolder(cluster.state))
    cluster.begin_with(3)
    cluster.expire_all_certificates()
    cluster.restart_all_and_expect_unhealthy()
    assert "expired" in cluster.run("pki", "status", code=1).out
    cluster.check_after_kill = lambda: None  # there is no quorum until the rescue is complete
    cluster.run_with_kills("pki", "rescue", "--yes", moments=in_turn(EVERY_MOMENT))
    cluster.run("pki", "status")
    cluster.assert_healthy_and_unchanged(*NAMES)


@in_the_long_run
def test_with_an_authority_that_has_ended_too_the_rescue_makes_a_new_one(cluster: Certified):
    state = StateFolder(cluster.state)
    old_authorities(state)
    cluster.begin_with(3)
    cluster.expire_all_certificates()
    for name in (CLIENT, PEER):
        (cluster.state / "authorities" / f"{name}.crt").unlink()
    old_authorities(state, days=40, hours=24 * 39)
    for member in NAMES:
        for name in (CLIENT, PEER):
            shutil.copy(
                cluster.current(name).with_suffix(".crt"), cluster.tls(member) / f"{name}.crt"
            )
    cluster.restart_all_and_expect_unhealthy()
    said = cluster.run("pki", "rescue", "--yes", code=3)
    assert "pki rescue --new-ca" in said.out + said.err
    cluster.kill_at_each_then_finish(("before:4", "after:5"), "pki", "rescue", "--new-ca", "--yes")
    cluster.run("pki", "status")
    assert cluster.handshake_outcomes(cluster.current) == ACCEPTED
    cluster.assert_healthy_and_unchanged(*NAMES)


@only_long
def test_a_cluster_whose_state_directory_is_lost_gets_new_certificate_authorities(
    cluster: Certified,
):
    cluster.begin_with(3)
    place, reloaded = cluster.path / "billing", cluster.path / "reloaded"
    program = f"{{program: other, name: billing, certificates: {place}, reload: touch {reloaded}, check: 'true'}}"
    cluster.file.write_text(f"{cluster.file.read_text()}consumers:\n- {program}\n")
    token = StateFolder(cluster.state).identity()
    for path in cluster.state.iterdir():
        if path.is_file() and path.name != "cluster.yaml":
            path.unlink()
    shutil.rmtree(cluster.state / "authorities")
    said = cluster.run("apply", "--yes", code=3)
    assert "pki rescue --new-ca" in said.out + said.err
    cluster.run("pki", "rescue", "--new-ca", "--yes")
    assert StateFolder(cluster.state).identity() == token
    of_program = read_certificate((place / "billing.crt").read_bytes())
    signer = read_certificate(cluster.current(CLIENT).with_suffix(".crt").read_bytes())
    assert reloaded.exists() and of_program.authority_key_id == signer.subject_key_id
    cluster.assert_healthy_and_unchanged(*NAMES)


@in_the_long_run
def test_apply_renews_expiring_certificates_before_it_restarts_a_member(
    cluster: Certified,
):
    old_authorities(StateFolder(cluster.state))
    cluster.begin_with(3)
    cluster.run("apply", "--yes")
    state, processes = StateFolder(cluster.state), cluster.members()
    path = cluster.tls("etcd-1") / "peer.crt"
    certificate, key = ended(state, path.read_bytes(), PEER)
    path.with_suffix(".key").write_bytes(key)
    path.write_bytes(certificate)
    refused = cluster.run("restart", "--yes", code=3)
    assert "pki renew" in refused.out + refused.err
    assert cluster.members() == processes
    cluster.edit("etcd:\n", "etcd:\n  options: {max-txn-ops: 256}\n")
    steps = [line for line in cluster.run("apply", "--yes").out.splitlines() if "✓" in line]
    assert "certificates of etcd-1" in steps[0] and "restart" not in steps[0]
    assert all(pid != processes[name] for name, pid in cluster.members().items())
    assert read_certificate(path.read_bytes()).not_after > datetime.now(UTC) + timedelta(days=300)
    cluster.assert_healthy_and_unchanged(*NAMES)


def test_pki_rescue_changes_nothing_in_a_cluster_that_answers(cluster: Certified):
    cluster.begin_with(1)
    processes = cluster.members()
    assert "Nothing to do" in cluster.run("pki", "rescue", "--yes").out
    refused = cluster.run("pki", "rescue", "--new-ca", "--yes", code=3)
    assert "rotate-ca" in refused.out + refused.err
    assert cluster.members() == processes


def test_replacing_the_ca_stops_before_it_would_lock_out_a_client(cluster: Certified):
    cluster.begin_with(1)
    out = cluster.path / "billing"
    cluster.run("pki", "client", "billing", "--out", str(out))
    stopped = cluster.run("pki", "rotate-ca", "--yes", code=3)
    assert "billing must use the new certificate first" in stopped.err
    url = f"https://127.0.0.1:{cluster.ports[0][0]}"
    flags = ("--endpoints", url, "--cacert", f"{out}/ca.crt", "--cert", f"{out}/billing.crt")
    cluster.run("status", *flags, "--key", f"{out}/billing.key")
    said = cluster.run("pki", "rotate-ca", "--yes").out
    assert "no member trusts the old CAs any more" in said
    cluster.run("status", *flags, "--key", f"{out}/billing.key")
    assert (out / "ca.crt").read_bytes().count(b"BEGIN CERTIFICATE") == 1


def test_an_interrupted_replacement_of_the_ca_still_waits_for_the_clients(cluster: Certified):
    """The command is killed after it has renewed a client's certificate, but before it reports
    this."""
    cluster.begin_with(1)
    out = cluster.path / "billing"
    cluster.run("pki", "client", "billing", "--out", str(out))
    old, rotate = (out / "billing.crt").read_bytes(), ("pki", "rotate-ca", "--yes")
    for _ in range(20):
        if (out / "billing.crt").read_bytes() != old:
            break
        assert cluster.run_and_kill("before:2", *rotate).code == KILLED
    else:
        pytest.fail("the certificate was not renewed")
    assert "billing must use the new certificate first" in cluster.run(*rotate, code=3).err
    assert "no member trusts the old CAs any more" in cluster.run(*rotate).out


def test_a_client_gets_its_files_and_only_files_of_our_own_are_written_over(cluster: Certified):
    cluster.begin_with(1)
    out = cluster.path / "there"
    cluster.run(
        "pki",
        "client",
        "billing",
        "--cn",
        "billing-writer",
        "--subject",
        "O=shop",
        "--out",
        str(out),
    )
    names = sorted(path.name for path in out.iterdir())
    assert names == [".gitignore", "billing.crt", "billing.key", "ca.crt"]
    assert stat.S_IMODE((out / "billing.key").stat().st_mode) == 0o600
    facts = read_certificate((out / "billing.crt").read_bytes())
    assert facts.subject == (("O", "shop"), ("CN", "billing-writer")) and facts.extended_usages == (
        "client auth",
    )
    url = f"https://127.0.0.1:{cluster.ports[0][0]}"
    flags = (
        "--endpoints",
        url,
        "--cacert",
        str(out / "ca.crt"),
        "--cert",
        str(out / "billing.crt"),
    )
    cluster.run("status", *flags, "--key", str(out / "billing.key"))
    cluster.run("pki", "client", "billing", "--out", str(out))  # the same command renews it
    external = out / "other.crt"
    external.write_text("somebody else's")
    refused = cluster.run("pki", "client", "other", "--out", str(out), code=3)
    assert "--force" in refused.err and external.read_text() == "somebody else's"
    for words in (("../up",), ("x", "--subject", "CN=root"), ("x", "--cn", "y" * 65)):
        assert cluster.run("pki", "client", *words, "--out", str(out), code=2).err
    assert "billing" in cluster.run("pki", "status").out
