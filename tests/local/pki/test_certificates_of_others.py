"""Real clusters with certificates of an external CA: from files, from signing requests, or signed
with the key of that CA, which may be encrypted."""

from __future__ import annotations

import os
import subprocess
from datetime import timedelta
from functools import partial
from pathlib import Path

import pytest

from etcdpilot.pki.authority import CLOCK_TOLERANCE
from etcdpilot.pki.certificate_parser import chain, key_matches, request_facts
from lab.generators.simulate.advice import suggestions
from lab.support.etcd_versions import Etcd
from lab.support.waits import until
from tests.local.pki.corporate_cluster import (
    GIVEN,
    LINES,
    LOOPBACK,
    NAMES,
    Corporate,
    begun,
    cluster,
    long_run,
    newest,
)
from tests.support.outside_ca import OutsideCa

__all__ = ["cluster", "newest"]  # fixtures

pytestmark = [pytest.mark.local, pytest.mark.timeout(180)]


@pytest.fixture(params=(*LINES,) or (None,), ids=str)
def etcd(request: pytest.FixtureRequest) -> Etcd:
    if request.param is None:
        pytest.skip("no etcd on this machine: run lab/bin/binaries")
    found: Etcd = request.param
    return found


def test_leaves_below_an_intermediate_make_a_cluster_of_every_line(cluster: Corporate, etcd: Etcd):
    begun(cluster, etcd, "root.crt")
    assert cluster.is_healthy() and cluster.has_nothing_to_do()
    assert cluster.tls("a", "server.crt").read_text().count("BEGIN CERTIFICATE") == 2
    assert not list(cluster.state.rglob("authorities"))  # etcdpilot has no CA key


@long_run
def test_members_that_trust_the_intermediate_alone_are_a_cluster_of_every_line(
    cluster: Corporate, etcd: Etcd
):
    """The root above it signs for a whole company. A member that trusts only the intermediate
    accepts only its certificates."""
    begun(cluster, etcd, "root.crt")
    cluster.edit("pki/root.crt", "pki/intermediate.crt")
    cluster.run("apply", "--yes")
    assert cluster.is_healthy() and cluster.has_nothing_to_do()


def test_a_file_that_changes_between_the_plan_and_its_step_is_not_installed(
    cluster: Corporate, newest: Etcd
):
    outside = begun(cluster, newest, "root.crt")
    there = cluster.tls("b", "server.crt").read_bytes()
    outside.pair("b", LOOPBACK)
    cluster.run("plan", "--out", "plan.json")
    assert "PRIVATE" not in (cluster.path / "plan.json").read_text()
    outside.pair("b", LOOPBACK)
    ended = cluster.run("apply", "plan.json", "--yes", code=4)
    assert "out of date" in ended.err and cluster.tls("b", "server.crt").read_bytes() == there
    before = cluster.members()
    cluster.run("apply", "--yes")
    assert cluster.members() == before and cluster.is_healthy()  # etcd needs no restart


@long_run
def test_a_new_external_ca_is_introduced_in_three_steps(cluster: Corporate, newest: Etcd):
    begun(cluster, newest, "root.crt")
    other = OutsideCa.make(cluster.path / "other")
    for name in NAMES:
        other.pair(name, LOOPBACK)
    other.pair("user")
    pki, kept = cluster.path / "pki", cluster.path / "kept"
    pki.rename(kept)
    (cluster.path / "other").rename(pki)
    ended = cluster.run("apply", "--yes", code=3)
    assert (
        "Members would stop trusting each other while" in ended.err and "three steps" in ended.err
    )
    new = {path.name: path.read_bytes() for path in pki.iterdir()}
    old = {path.name: path.read_bytes() for path in kept.iterdir()}
    with cluster.under_load():
        for leaves, authority in (
            (old, old["root.crt"] + new["root.crt"]),
            (new, old["root.crt"] + new["root.crt"]),
            (new, new["root.crt"]),
        ):
            for name, data in (leaves | {"root.crt": authority}).items():
                (pki / name).write_bytes(data)
            cluster.run("apply", "--yes")
            assert cluster.is_healthy()
    assert cluster.has_nothing_to_do()


@long_run
def test_requested_certificates_change_to_another_authority_in_three_steps(
    cluster: Corporate, newest: Etcd
):
    old = cluster.write(newest, "  certificates: requested")
    new = OutsideCa.make(cluster.path / "other")
    both = cluster.path / "both.crt"
    both.write_bytes(old.root.certificate_pem + new.root.certificate_pem)

    def install(*imported: str) -> None:
        cluster.run("pki", "import", *imported)
        cluster.run("apply", "--yes")
        assert cluster.is_healthy()

    def signed_by(authority: OutsideCa) -> list[str]:
        cluster.run("pki", "request", *NAMES, "operator", "--out", "csr")
        requests = sorted((cluster.path / "csr").glob("*.csr"))
        above = authority.folder / "intermediate.crt"
        return [str(above), *(str(authority.sign(path)) for path in requests)]

    install("--ca", "pki/root.crt", *signed_by(old))
    with cluster.under_load():
        install("--ca", "both.crt")
        install(*signed_by(new))
        install("--ca", "other/root.crt")
    assert cluster.has_nothing_to_do()


@long_run
def test_another_signer_takes_over_with_a_rotation(cluster: Corporate, newest: Etcd):
    old = cluster.write(newest, "  signer: {cert: pki/chain.crt, key: pki/intermediate.key}")
    old.write_key()
    cluster.run("apply", "--yes")
    OutsideCa.make(cluster.path / "other").write_key()
    cluster.edit(
        "cert: pki/chain.crt, key: pki/intermediate.key",
        "cert: other/chain.crt, key: other/intermediate.key",
    )
    assert "etcdpilot pki rotate-ca" in cluster.run("plan").out
    with cluster.under_load():
        cluster.run("pki", "rotate-ca", "--yes")
    assert cluster.is_healthy() and cluster.has_nothing_to_do()


def test_a_new_member_joins_after_the_request_that_its_refusal_prints(
    cluster: Corporate, newest: Etcd
):
    outside = cluster.write(newest, "  certificates: requested", "a")

    def import_signed() -> None:
        signed = [str(outside.sign(path)) for path in (cluster.state / "requests").glob("*.csr")]
        cluster.run("pki", "import", "--ca", "pki/root.crt", "pki/intermediate.crt", *signed)

    cluster.run("pki", "request")
    import_signed()
    cluster.run("apply", "--yes")
    client, peer = map(str, cluster.ports[1])
    refused = cluster.run(
        "member", "add", "b", "--client-port", client, "--peer-port", peer, "--yes", code=3
    )
    request, _, again = suggestions(refused.err, complete=True)
    cluster.run(*request)
    import_signed()
    cluster.run(*again, "--yes")
    assert len(cluster.members()) == 2 and cluster.is_healthy() and cluster.has_nothing_to_do()


def test_requests_are_signed_elsewhere_and_wrong_answers_are_not_taken_in(
    cluster: Corporate, newest: Etcd
):
    outside = cluster.write(newest, "  certificates: requested")
    assert "There are no certificates yet" in cluster.run("plan", code=3).out
    assert not cluster.members() and not (cluster.path / "members").exists()
    told = cluster.run("pki", "request", "--out", "csr", "-o", "json").document["requests"]
    assert [each["name"] for each in told] == [
        f"{n}-{role}" for n in NAMES for role in ("server", "peer")
    ] + ["operator"]
    keys = {path.name: path.read_bytes() for path in (cluster.state / "requests").glob("*.key")}
    assert len(keys) == 7 and all(
        path.stat().st_mode & 0o777 == 0o600 for path in cluster.state.rglob("*.key")
    )
    assert request_facts((cluster.path / "csr" / "operator.csr").read_bytes()).common_name == "root"
    cluster.run("pki", "request")  # keeps the keys
    assert keys == {
        path.name: path.read_bytes() for path in (cluster.state / "requests").glob("*.key")
    }

    requests = sorted((cluster.path / "csr").glob("*.csr"))
    signed = {path.stem: str(outside.sign(path)) for path in requests}
    ca, between = ("--ca", "pki/root.crt"), "pki/intermediate.crt"
    ended = cluster.run("pki", "import", *ca, *signed.values(), code=2)
    assert "was not signed by a trusted CA" in ended.err and "intermediate" in ended.err
    wrong = outside.sign(cluster.path / "csr" / "b-server.csr", ("10.9.9.9",))
    ended = cluster.run(
        "pki", "import", *ca, between, *(signed | {"b-server": str(wrong)}).values(), code=2
    )
    assert "b-server does not cover 127.0.0.1" in ended.err and "Nothing was imported" in ended.err
    stranger = outside.pair("stranger", LOOPBACK)
    ended = cluster.run("pki", "import", *ca, str(stranger), code=2)
    assert (
        "does not belong to a certificate request" in ended.err
        and not (cluster.state / "imported").exists()
    )

    outside.sign(cluster.path / "csr" / "b-server.csr")
    some = [path for name, path in signed.items() if not name.startswith("c")]
    (cluster.path / "pki" / "root.crt").chmod(0o666)
    ended = cluster.run("pki", "import", *ca, between, *some, code=3)
    assert "other users can change it" in ended.err, (
        "a CA file was accepted that other users can change"
    )
    (cluster.path / "pki" / "root.crt").chmod(0o644)
    assert (
        "Still missing: c-server, c-peer" in cluster.run("pki", "import", *ca, between, *some).out
    )
    assert "of c, imported/c-server.crt, has not been imported" in cluster.run("plan", code=3).out
    rest = [path for name, path in signed.items() if name.startswith("c")]
    assert "Nothing is missing" in cluster.run("pki", "import", between, *rest).out
    assert not list((cluster.state / "requests").iterdir())
    cluster.run("apply", "--yes")
    assert cluster.is_healthy() and cluster.has_nothing_to_do()
    pair = [
        (cluster.state / "imported" / f"b-server.{suffix}").read_bytes()
        for suffix in ("key", "crt")
    ]
    assert key_matches(*pair) and chain(pair[1], (cluster.path / "pki" / "root.crt").read_bytes())
    told = cluster.run("pki", "status").out
    own = [line for line in told.splitlines() if line.startswith(tuple(NAMES))]
    assert len(own) >= 2 * len(NAMES) and all(line.endswith(" ok") for line in own), told
    renewed_without_a_restart(cluster, outside)


def renewed_without_a_restart(cluster: Corporate, outside: OutsideCa) -> None:
    """Request a new certificate for one member. The old one stays in use until the new one is
    imported."""
    before, shown = cluster.members(), cluster.tls("a", "server.key").read_bytes()
    cluster.run("pki", "request", "a", "--out", "again")
    assert cluster.has_nothing_to_do()
    answers = [str(outside.sign(path)) for path in sorted((cluster.path / "again").glob("*.csr"))]
    cluster.run("pki", "import", "pki/intermediate.crt", *answers)
    cluster.run("apply", "--yes")
    assert cluster.is_healthy() and cluster.members() == before
    assert cluster.tls("a", "server.key").read_bytes() != shown


@long_run
def test_an_external_ca_key_with_a_passphrase_can_sign_certificates(
    cluster: Corporate, newest: Etcd
):
    outside = cluster.write(newest, "  signer: {cert: pki/chain.crt, key: pki/intermediate.key}")
    outside.write_key(b"open sesame")
    for env, told in (
        (dict[str, str](), "no passphrase was given"),
        ({"ETCDPILOT_CA_PASSPHRASE": "guessed"}, "The passphrase is wrong"),
    ):
        assert told in cluster.run("apply", "--yes", code=2, env=env).err
        written = {each.name for each in cluster.path.glob("members/*/*")}
        assert written <= {".gitignore", "lock", "generation.json"}
        assert not (cluster.state / "authorities").exists()
    (cluster.path / "words").write_text("open sesame\n")
    cluster.run("apply", "--yes", env={"ETCDPILOT_CA_PASSPHRASE_FILE": "words"})
    assert cluster.is_healthy() and cluster.has_nothing_to_do()
    assert cluster.tls("a", "server.crt").read_text().count("BEGIN CERTIFICATE") == 2
    assert "ENCRYPTED" in (cluster.state / "authorities" / "corp-ca.key").read_text()
    for pid in cluster.members().values():
        assert b"PASSPHRASE" not in Path(f"/proc/{pid}/environ").read_bytes()
    added = cluster.path / "members"
    assert not [
        path for path in added.rglob("*.key") if path.name not in ("server.key", "peer.key")
    ]
    # A new name in the certificates needs new signatures, and so the passphrase. `plan` does not
    # need it.
    cluster.edit("  signer:", "  extra-names: [etcd.example.com]\n  signer:")
    assert "it does not name etcd.example.com" in cluster.run("plan", "--diff").out
    cluster.run("apply", "--yes", code=2)
    cluster.run("apply", "--yes", env={"ETCDPILOT_CA_PASSPHRASE": "open sesame"})
    assert cluster.is_healthy()


@pytest.mark.parametrize("what", ["another key", "a leaf", "nothing"])
def test_a_signer_that_cannot_sign_is_refused_before_anything_is_touched(
    cluster: Corporate, newest: Etcd, what: str
):
    outside = cluster.write(newest, "  signer: {cert: pki/chain.crt, key: pki/intermediate.key}")
    outside.write_key()
    leaf = outside.pair("leaf", LOOPBACK)
    if what == "another key":
        (outside.folder / "intermediate.key").write_bytes(leaf.with_suffix(".key").read_bytes())
    elif what == "a leaf":
        (outside.folder / "chain.crt").write_bytes(leaf.read_bytes())
    else:
        (outside.folder / "chain.crt").unlink()
    told = {
        "another key": "does not belong to the key",
        "a leaf": "is not a CA certificate",
        "nothing": "is missing",
    }
    assert told[what] in cluster.run("plan", code=3).out


def test_keys_of_own_authorities_are_kept_under_a_passphrase_once_it_is_asked_for(
    cluster: Corporate, newest: Etcd
):
    cluster.write(newest, "  key: ecdsa-p256")
    cluster.run("apply", "--yes")
    key = cluster.state / "authorities" / "peer-ca.key"
    assert "ENCRYPTED" not in key.read_text()
    cluster.edit("  key: ecdsa-p256", "  authority-passphrase: true")
    assert (
        "encrypt the keys of peer-ca and client-ca with the passphrase" in cluster.run("plan").out
    )
    assert (
        "fewer than 8"
        in cluster.run("apply", "--yes", code=2, env={"ETCDPILOT_CA_PASSPHRASE": "short"}).err
    )
    cluster.run("apply", "--yes", env={"ETCDPILOT_CA_PASSPHRASE": "long enough"})
    assert "ENCRYPTED" in key.read_text() and key.stat().st_mode & 0o777 == 0o600
    assert cluster.has_nothing_to_do() and cluster.is_healthy()
    opened = subprocess.run(
        ["openssl", "pkey", "-in", str(key), "-passin", "env:WORDS", "-noout"],
        env={**os.environ, "WORDS": "long enough"},
        check=False,
        capture_output=True,
    )
    assert opened.returncode == 0, opened.stderr


@long_run
def test_a_cluster_whose_certificates_have_ended_comes_back_with_new_ones(
    cluster: Corporate, newest: Etcd
):
    """With new certificates of the same CA, `apply` is enough. With another CA, all members must be
    stopped and started together."""
    outside = cluster.write(newest, GIVEN.replace("CA", "root.crt"))
    soon = partial(
        outside.pair, lifetime=timedelta(seconds=45) + CLOCK_TOLERANCE, ago=CLOCK_TOLERANCE
    )
    for name in NAMES:
        soon(name, LOOPBACK)
    soon("user")
    cluster.run("apply", "--yes")
    cluster.run("ctl", "--", "put", "kept", "in the dark")
    until(lambda: "expired on" in cluster.run("plan", code=None).out, 60)
    before = cluster.members()
    for name in NAMES:
        outside.pair(name, LOOPBACK)
    outside.pair("user")
    cluster.run("apply", "--yes")
    assert cluster.is_healthy() and cluster.members() == before
    for path in (cluster.path / "pki").iterdir():
        path.unlink()
    other = OutsideCa.make(cluster.path / "pki")
    for name in NAMES:
        other.pair(name, LOOPBACK)
    other.pair("user")
    assert "three steps" in cluster.run("plan", code=3).out
    cluster.run("down", "--yes")
    cluster.run("apply", "--yes")
    assert cluster.is_healthy()
    assert cluster.run("ctl", "--", "get", "kept", "--print-value-only").out == "in the dark\n"


@long_run
def test_an_external_ca_can_be_replaced_by_another(cluster: Corporate, newest: Etcd):
    outside = cluster.write(newest, "  signer: {cert: pki/chain.crt, key: pki/intermediate.key}")
    outside.write_key()
    cluster.run("apply", "--yes")
    assert (
        "names the CA that is already in use"
        in cluster.run("pki", "rotate-ca", "--yes", code=3).err
    )
    other = OutsideCa.make(cluster.path / "other")
    other.write_key(b"open sesame")
    cluster.edit(
        "pki/chain.crt, key: pki/intermediate.key", "other/chain.crt, key: other/intermediate.key"
    )
    assert "names another CA" in cluster.run("plan").out
    cluster.run("pki", "rotate-ca", "--yes", env={"ETCDPILOT_CA_PASSPHRASE": "open sesame"})
    assert cluster.is_healthy() and cluster.has_nothing_to_do()
    shown, anchor = cluster.tls("a", "server.crt").read_bytes(), other.folder / "intermediate.crt"
    assert (
        chain(shown, anchor.read_bytes())
        and cluster.tls("a", "ca.crt").read_bytes() == anchor.read_bytes()
    )
