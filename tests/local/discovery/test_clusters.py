"""Real clusters form through discovery: with the service of etcdpilot, the v2 keys of an etcd,
Debian's service, and the v3 protocol."""

from __future__ import annotations

import json
import os
import re
import subprocess
from pathlib import Path

import pytest
import trustme

from lab.support.etcd_versions import Etcd, every_line, usual_lines
from lab.support.extent import LONG, only_long
from lab.support.local.commands import Folder
from lab.support.local.raw_etcd import free_ports
from lab.support.waits import until
from tests.local.discovery.clusters import (
    apply,
    require_formed,
    require_restart_without_discovery,
    write_cluster,
)
from tests.local.discovery.discovery_etcd import (
    OLD,
    V2,
    DiscoveryEtcd,
    identity,
    require_predicted_ids,
)
from tests.local.discovery.service import Service

pytestmark = pytest.mark.local
CACHE = Path(os.environ.get("ETCDPILOT_LAB_CACHE") or Path.home() / ".cache" / "etcdpilot-lab")


@pytest.mark.parametrize("etcd", V2 if LONG else V2[:1], ids=str)
def test_a_cluster_forms_through_our_service_which_is_asked_for_a_token(
    folder: Folder, service: Service, etcd: Etcd
):
    write_cluster(folder, etcd, f"{{discovery: {{url: {service.url}}}}}")
    apply(folder)
    require_formed(folder)
    token = identity(folder)["token"]
    assert re.fullmatch(re.escape(service.url) + "/[a-f0-9]{32}", token)
    require_predicted_ids(folder, token)
    service.end()  # it is needed only while the cluster forms
    require_restart_without_discovery(folder)


@only_long
def test_a_discovery_service_that_is_killed_does_not_block_the_bootstrap(
    folder: Folder, service: Service
):
    write_cluster(folder, V2[0], f"{{discovery: {{url: {service.url}}}}}")
    folder.run("plan", "--out", "plan.json")  # creates and records the token
    token = json.loads((folder.path / ".etcdpilot/dev/bootstrap.json").read_text())["url"]
    service.end()
    applying = folder.begin("apply", "--yes")
    until(lambda: len(folder.members()) == 3, what="all members wait for the service")
    service.start()
    out, err = applying.communicate(timeout=100)
    assert applying.returncode == 0, out + err
    require_formed(folder)
    require_predicted_ids(folder, token)


@only_long
@pytest.mark.parametrize("etcd", OLD if LONG else OLD[-1:], ids=str)
def test_a_cluster_forms_through_an_etcd_with_the_v2_api(folder: Folder, etcd: Etcd):
    keeper = DiscoveryEtcd(etcd, folder.path, "--enable-v2")
    try:
        token = folder.run("discovery", "new", "--v2", keeper.url, "--members", "3").out.strip()
        assert token.startswith(f"{keeper.url}/v2/keys/discovery/")
        write_cluster(folder, etcd, f"{{discovery: {{url: '{token}'}}}}")
        apply(folder)
        require_formed(folder)
        require_predicted_ids(folder, token)
    finally:
        keeper.end()
    require_restart_without_discovery(folder)


@only_long
@pytest.mark.parametrize("etcd", V2 if LONG else V2[:1], ids=str)
def test_a_cluster_forms_through_debians_discovery_service(folder: Folder, etcd: Etcd):
    program = CACHE / "tools" / "etcd-discovery" / "usr" / "bin" / "discovery.etcd.io"
    if not program.exists() or os.geteuid() != 0:
        pytest.skip("needs root, and Debian's package etcd-discovery unpacked in the lab's cache")
    keeper = DiscoveryEtcd(OLD[0], folder.path, "--enable-v2")
    port = free_ports(1)[0]
    public = f"http://127.0.0.1:{port}"
    configuration = folder.path / "etcd" / "etcd-discovery"
    configuration.mkdir(parents=True)
    (configuration / "etcd-discovery.conf").write_text(
        f"[server]\nprefix_url = {public}\nweb_service_address = 127.0.0.1:{port}\n\n"
        f"[etcd]\nendpoint_location = {keeper.url}\n"
    )
    # The service reads its configuration only from /etc. In a mount namespace of its own, it gets
    # another /etc.
    alone = f"mount --bind {configuration.parent} /etc && exec {program}"
    with (folder.path / "debian.log").open("ab") as log:
        debian = subprocess.Popen(["unshare", "--mount", "sh", "-c", alone], stdout=log, stderr=log)
    try:
        until(lambda: reachable(port) or debian.poll() is not None, what="Debian's service listens")
        assert debian.poll() is None, (folder.path / "debian.log").read_text()
        write_cluster(folder, etcd, f"{{discovery: {{url: {public}}}}}")
        apply(folder)
        require_formed(folder)
        assert re.fullmatch(re.escape(public) + "/[a-f0-9]{32}", identity(folder)["token"])
    finally:
        debian.kill()
        debian.wait()
        keeper.end()
    require_restart_without_discovery(folder)


def reachable(port: int) -> bool:
    import socket

    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


@pytest.mark.parametrize("etcd", usual_lines(), ids=str)
def test_a_cluster_forms_through_the_v3_protocol_by_itself_or_with_our_help(
    folder: Folder, etcd: Etcd
):
    keeper = DiscoveryEtcd(every_line()[-1], folder.path)
    try:
        write_cluster(folder, etcd, f"{{discovery: {{endpoints: ['{keeper.url}']}}}}")
        said = apply(folder).out
        assert ("does not support this discovery" in said) == (etcd.line < (3, 6))
        require_formed(folder)
        token = identity(folder)["token"]
        require_predicted_ids(folder, token)
        keys = keeper.ctl(
            "get", f"/_etcd/registry/{token}/", "--prefix", "--keys-only"
        ).stdout.split()
        assert len(keys) == 4  # the size and three members
    finally:
        keeper.end()
    require_restart_without_discovery(folder)


@only_long
@pytest.mark.parametrize("etcd", every_line() if LONG else every_line()[-1:], ids=str)
def test_over_https_the_certificates_for_the_v3_protocol_stay_on_this_machine(
    folder: Folder, etcd: Etcd
):
    authority = trustme.CA()
    leaf = authority.issue_cert("127.0.0.1")
    authority.cert_pem.write_to_path(str(folder.path / "ca.pem"))
    leaf.private_key_pem.write_to_path(str(folder.path / "key.pem"))
    leaf.cert_chain_pems[0].write_to_path(str(folder.path / "cert.pem"))
    keeper = DiscoveryEtcd(every_line()[-1], folder.path, keys=folder.path)
    files = ("cacert", "ca.pem"), ("cert", "cert.pem"), ("key", "key.pem")
    try:
        said = ", ".join(f"{name}: {file}" for name, file in files)
        write_cluster(folder, etcd, f"{{discovery: {{endpoints: ['{keeper.url}'], {said}}}}}")
        assert "are only on this machine" in apply(folder).out
        require_formed(folder)
        token = identity(folder)["token"]
        require_predicted_ids(folder, token)
        words = (*(word for name, file in files for word in (f"--{name}", file)), "--members", "5")
        made = folder.run("discovery", "new", "--endpoints", keeper.url, *words).out.split()[0]
        key = f"/_etcd/registry/{made.removeprefix('--discovery-token=')}/_config/size"
        assert keeper.ctl("get", key, "--print-value-only").stdout.strip() == "5"
        assert not [
            path
            for path in (folder.path / "members").rglob("*.pem")
            if path.name in ("cert.pem", "key.pem")
        ]
    finally:
        keeper.end()
    require_restart_without_discovery(folder)


@only_long
@pytest.mark.parametrize("etcd", [*(OLD[:1] if LONG else []), *every_line()[-1:]], ids=str)
def test_a_ready_token_of_the_v3_protocol_is_used_and_one_of_another_size_refused(
    folder: Folder, etcd: Etcd
):
    keeper = DiscoveryEtcd(every_line()[-1], folder.path)
    try:
        tokens = []
        for size in ("5", "3"):
            said = folder.run("discovery", "new", "--endpoints", keeper.url, "--members", size).out
            tokens.append(said.split()[0].removeprefix("--discovery-token="))
        ways = [
            f"{{discovery: {{endpoints: ['{keeper.url}'], token: '{token}'}}}}"
            for token in (*tokens, "nobodys")
        ]
        write_cluster(folder, etcd, ways[0])
        assert "for 5 members, but the cluster file has 3" in apply(folder, code=3).err
        write_cluster(folder, etcd, ways[2])
        assert "the number of members is missing" in apply(folder, code=3).err
        write_cluster(folder, etcd, ways[1])
        apply(folder)
        require_formed(folder)
        require_predicted_ids(folder, tokens[1])
    finally:
        keeper.end()


# Errors that etcdpilot reports before it changes a host


@pytest.mark.parametrize(
    ("size", "members", "words"),
    [
        (3, 4, "for 3 members, but the cluster file has 4"),
        (5, 3, "for 5 members, but the cluster file has 3"),
    ],
)
def test_more_members_than_the_discovery_token_allows_are_refused(
    folder: Folder, service: Service, size: int, members: int, words: str
):
    token = folder.run("discovery", "new", "--url", service.url, "--members", str(size)).out.strip()
    write_cluster(folder, V2[0], f"{{discovery: {{url: {token}}}}}", members=members)
    said = apply(folder, code=3).err
    assert words in said and not folder.members()
    if members > size:
        assert "etcdpilot member add" in said


def test_a_token_that_another_cluster_used_is_refused(
    folder: Folder, service: Service, tmp_path: Path
):
    token = folder.run("discovery", "new", "--url", service.url, "--members", "3").out.strip()
    write_cluster(folder, V2[0], f"{{discovery: {{url: {token}}}}}")
    apply(folder)
    (tmp_path / "other").mkdir()
    other = Folder.at(tmp_path / "other")
    write_cluster(other, V2[0], f"{{discovery: {{url: {token}}}}}", name="other")
    said = apply(other, code=3).err
    assert "has already been used" in said and all(name in said for name in folder.members())
    assert len(folder.members()) == 3 and not other.members()


def test_a_surplus_member_is_configured_to_exit_instead_of_becoming_a_proxy(
    folder: Folder, service: Service
):
    """Another member may take the last place after etcdpilot has checked the token. Without
    `--discovery-fallback=exit`, etcd 3.4 and 3.5 would then run as a proxy."""
    token = folder.run("discovery", "new", "--url", service.url, "--members", "1").out.strip()
    write_cluster(folder, OLD[0], f"{{discovery: {{url: {token}}}}}", members=1)
    apply(folder)
    [pid] = folder.members().values()
    words = Path(f"/proc/{pid}/cmdline").read_text()
    assert "--discovery-fallback=exit" in words


def test_a_url_without_a_discovery_service_is_reported(folder: Folder, service: Service):
    for url, words in (
        (f"{service.url}/{'0' * 32}", "it is not in the discovery service"),
        (f"{service.url}/no/such/place", "The discovery service cannot be used"),
    ):
        write_cluster(folder, V2[0], f"{{discovery: {{url: '{url}'}}}}")
        assert words in apply(folder, code=3).err
        assert not folder.members()


def test_v2_discovery_is_refused_for_etcd_3_7(folder: Folder, service: Service):
    newest = next((each for each in every_line() if each.line >= (3, 7)), None)
    if newest is None:
        pytest.skip("needs etcd 3.7 (lab/bin/binaries)")
    write_cluster(folder, newest, f"{{discovery: {{url: {service.url}}}}}")
    assert "; use endpoints" in apply(folder, code=2).err


@only_long
def test_after_forming_a_member_is_added_without_the_token(folder: Folder, service: Service):
    write_cluster(folder, V2[-1], f"{{discovery: {{url: {service.url}}}}}")
    apply(folder)
    service.end()
    folder.run("member", "add", "etcd-3", "--yes")
    assert len(folder.members()) == 4
    folder.check_health()
