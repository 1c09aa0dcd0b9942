"""All errors of discovery with a real etcd: its messages and exit codes, and what etcdpilot
reports."""

from __future__ import annotations

import http.server
import shutil
import threading
import time
import urllib.request
from collections.abc import Iterator
from pathlib import Path

import pytest
import trustme

from etcdpilot.observing.starts.logged_causes import cause_in
from lab.support.etcd_versions import Etcd, every_line
from lab.support.extent import LONG, only_long
from lab.support.local.raw_etcd import free_ports
from lab.support.waits import until
from tests.local.discovery.discovery_etcd import OLD, USUAL, V2, DiscoveryEtcd
from tests.local.discovery.service import Service
from tests.local.discovery.standalone_etcd import SECONDS, StandaloneEtcd, new, serves

pytestmark = pytest.mark.local


@pytest.mark.parametrize("etcd", USUAL, ids=str)
def test_a_token_that_is_not_there(service: Service, tmp_path: Path, etcd: Etcd):
    lone = StandaloneEtcd(
        etcd, tmp_path, "a", f"{service.url}/{'0' * 32}", "--discovery-fallback=exit"
    )
    assert lone.ended() == 1
    assert "Key not found" in lone.log
    assert "make a new" in cause_in(lone.log.splitlines()), lone.log


@pytest.mark.parametrize("etcd", USUAL, ids=str)
def test_a_size_that_is_no_number(tmp_path: Path, etcd: Etcd):
    keeper = DiscoveryEtcd(OLD[0], tmp_path, "--enable-v2")
    try:
        url = f"{keeper.url}/v2/keys/discovery/bad"
        put = urllib.request.Request(f"{url}/_config/size", data=b"value=abc", method="PUT")
        urllib.request.urlopen(put, timeout=5).close()
        lone = StandaloneEtcd(etcd, tmp_path, "a", url, "--discovery-fallback=exit")
        assert lone.ended() == 1
        assert "size key is bad" in lone.log
        assert "no valid size" in cause_in(lone.log.splitlines()), lone.log
    finally:
        keeper.end()


@pytest.mark.parametrize("etcd", USUAL, ids=str)
def test_two_members_of_one_name(service: Service, tmp_path: Path, etcd: Etcd):
    token = new(service, 2)
    both = [
        StandaloneEtcd(etcd, tmp_path / str(n), "twin", token, "--discovery-fallback=exit")
        for n in range(2)
        if made(tmp_path / str(n))
    ]
    try:
        until(
            lambda: any(each.process.poll() is not None for each in both),
            what="one of the two members exits",
        )
        ended = next(each for each in both if each.process.poll() is not None)
        assert ended.process.returncode == 1
        assert "two members with the same name" in cause_in(ended.log.splitlines()), ended.log
    finally:
        for each in both:
            each.end()


def made(folder: Path) -> bool:
    folder.mkdir()
    return True


@pytest.mark.parametrize("etcd", USUAL, ids=str)
def test_a_member_without_its_data_cannot_register_a_second_time(
    service: Service, tmp_path: Path, etcd: Etcd
):
    token = new(service, 2)
    first = StandaloneEtcd(etcd, tmp_path, "a", token, "--discovery-fallback=exit")
    until(
        lambda: "waiting for 1 more" in first.log or "needed-peers" in first.log,
        what="the first member waits for the second one",
    )
    first.end()
    shutil.rmtree(tmp_path / "a", ignore_errors=True)
    again = StandaloneEtcd(etcd, tmp_path, "a", token, "--discovery-fallback=exit", peer=first.peer)
    assert again.ended() != 0
    assert "already registered under its discovery token" in cause_in(again.log.splitlines()), (
        again.log
    )


@only_long
@pytest.mark.parametrize("etcd", USUAL, ids=str)
@pytest.mark.parametrize("form", ["bare", "with the token"])
def test_a_member_with_its_data_needs_no_service_whatever_its_flags_say(
    service: Service, tmp_path: Path, etcd: Etcd, form: str
):
    """Guides restart a member either without discovery options (`bare`), as etcdpilot does, or with
    them."""
    token = new(service, 1)
    first = StandaloneEtcd(etcd, tmp_path, "a", token)
    until(lambda: serves(first), what="the member answers after its first start")
    first.end()
    service.end()
    ways = {"bare": "", "with the token": token}
    again = StandaloneEtcd(
        etcd, tmp_path, "a", ways[form], "--initial-cluster-state=existing", peer=first.peer
    )
    try:
        until(lambda: serves(again), what="the member answers after its second start")
    finally:
        again.end()


@pytest.mark.parametrize("etcd", USUAL, ids=str)
def test_a_surplus_member_becomes_a_proxy_only_if_etcd_decides(
    service: Service, tmp_path: Path, etcd: Etcd
):
    token = new(service, 1)
    first = StandaloneEtcd(etcd, tmp_path, "first", token)
    try:
        until(
            lambda: "ready to serve" in first.log or "serving" in first.log,
            what="the first member is up",
        )
        surplus = StandaloneEtcd(etcd, tmp_path, "surplus", token, "--discovery-fallback=exit")
        assert surplus.ended() == 1
        assert "is full" in cause_in(surplus.log.splitlines()), surplus.log
        if etcd.line < (3, 6):  # without the option, it runs as a proxy
            proxy = StandaloneEtcd(etcd, tmp_path, "proxy", token)
            until(
                lambda: (tmp_path / "proxy" / "proxy" / "cluster").exists(),
                what="the surplus member becomes a proxy",
            )
            assert proxy.process.poll() is None
            proxy.end()
    finally:
        first.end()


@pytest.mark.parametrize("etcd", USUAL, ids=str)
def test_a_service_that_does_not_answer_is_asked_again_and_again(tmp_path: Path, etcd: Etcd):
    lone = StandaloneEtcd(
        etcd,
        tmp_path,
        "a",
        f"http://127.0.0.1:{free_ports(1)[0]}/{'0' * 32}",
        "--discovery-fallback=exit",
    )
    try:
        until(lambda: "retry" in lone.log, what="etcd logs that it tries again")
        assert lone.process.poll() is None
        assert "does not answer" in cause_in(lone.log.splitlines()), lone.log
    finally:
        lone.end()


@pytest.mark.parametrize("etcd", USUAL, ids=str)
def test_a_service_whose_authority_the_system_does_not_know(tmp_path: Path, etcd: Etcd):
    leaf = trustme.CA().issue_cert("127.0.0.1")
    leaf.private_key_pem.write_to_path(str(tmp_path / "key.pem"))
    leaf.cert_chain_pems[0].write_to_path(str(tmp_path / "cert.pem"))
    files = ("--tls-cert", str(tmp_path / "cert.pem"), "--tls-key", str(tmp_path / "key.pem"))
    service = Service(tmp_path, free_ports(1)[0], *files, scheme="https").start()
    lone = StandaloneEtcd(etcd, tmp_path, "a", f"{service.url}/{'0' * 32}", "--logger=zap")
    try:
        until(lambda: "retry connecting" in lone.log, what="etcd logs that it tries again")
        assert "does not trust the certificate of the discovery service" in cause_in(
            lone.log.splitlines()
        ), lone.log
    finally:
        lone.end()
        service.end()


# The same errors with the v3 protocol, which etcd supports from 3.6 on

NEW = [each for each in every_line() if each.line >= (3, 6)]


@pytest.fixture(scope="module")
def keys(tmp_path_factory: pytest.TempPathFactory) -> Iterator[DiscoveryEtcd]:
    if not NEW:
        pytest.skip("needs etcd 3.6 or newer (lab/bin/binaries)")
    found = DiscoveryEtcd(NEW[-1], tmp_path_factory.mktemp("keys"))
    yield found
    found.end()


@pytest.mark.parametrize("etcd", NEW if LONG else NEW[-1:], ids=str)
@pytest.mark.parametrize(
    ("keys_there", "etcds", "ours"),
    [
        ({}, "size key not found", "no valid size"),
        ({"_config/size": "abc"}, "size key is bad", "no valid size"),
        ({"_config/size": "0"}, "size key is bad", "no valid size"),
        (
            {"_config/size": "1", "members/1a": "other=http://127.0.0.1:1"},
            "cluster is full",
            "is full",
        ),
    ],
    ids=["none", "no number", "zero", "full"],
)
def test_a_token_of_the_v3_protocol_that_cannot_be_used(
    keys: DiscoveryEtcd,
    tmp_path: Path,
    etcd: Etcd,
    keys_there: dict[str, str],
    etcds: str,
    ours: str,
):
    token = tmp_path.name
    for key, value in keys_there.items():
        keys.ctl("put", f"/_etcd/registry/{token}/{key}", value)
    lone = StandaloneEtcd(
        etcd, tmp_path, "a", "", f"--discovery-token={token}", f"--discovery-endpoints={keys.url}"
    )
    assert lone.ended() != 0
    assert etcds in lone.log
    assert ours in cause_in(lone.log.splitlines()), lone.log


@pytest.mark.parametrize("etcd", NEW if LONG else NEW[-1:], ids=str)
def test_endpoints_that_do_not_answer_are_asked_again_and_again(tmp_path: Path, etcd: Etcd):
    words = "--discovery-token=t", f"--discovery-endpoints=http://127.0.0.1:{free_ports(1)[0]}"
    lone = StandaloneEtcd(
        etcd,
        tmp_path,
        "a",
        "",
        *words,
        "--discovery-request-timeout=1s",
        "--discovery-dial-timeout=1s",
    )
    try:
        until(lambda: "retry connecting" in lone.log, what="etcd logs that it tries again")
        assert lone.process.poll() is None
        assert "does not answer" in cause_in(lone.log.splitlines()), lone.log
    finally:
        lone.end()


class Garbage(http.server.BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        self.send_response(200)
        self.end_headers()
        self.wfile.write(b"<html>hello</html>")

    def log_message(self, *_: object) -> None:
        pass


@pytest.mark.parametrize("etcd", USUAL, ids=str)
def test_another_service_at_the_discovery_url_is_reported(tmp_path: Path, etcd: Etcd):
    server = http.server.HTTPServer(("127.0.0.1", 0), Garbage)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    lone = StandaloneEtcd(
        etcd,
        tmp_path,
        "a",
        f"http://127.0.0.1:{server.server_port}/x/{'0' * 32}",
        "--discovery-fallback=exit",
    )
    try:
        deadline = time.monotonic() + SECONDS
        while not (said := cause_in(lone.log.splitlines())) and time.monotonic() < deadline:
            time.sleep(0.05)
        assert "no discovery service" in said, lone.log
    finally:
        lone.end()
        server.shutdown()


def test_etcd_is_installed():
    assert every_line() and V2, "etcd is missing, so these tests did not run"
