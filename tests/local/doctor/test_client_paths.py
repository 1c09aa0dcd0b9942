"""What `doctor` observes of the gateway, the v2 API, authentication and the URLs in the member
list. The first remedy of each finding is followed."""

from __future__ import annotations

import asyncio
import json
import re
import shutil
import subprocess
from copy import replace
from pathlib import Path

import pytest

from etcdpilot.clusterfile.edit import set_option
from etcdpilot.etcd.call_errors import OutOfSpace
from etcdpilot.etcd.cluster_connection import ClientConfig, TlsCredentials
from etcdpilot.etcd.core_client import CoreClient
from etcdpilot.etcd.endpoints import Endpoint
from etcdpilot.etcd.http_session import HttpSession
from etcdpilot.etcd.transport.channels import Tls
from etcdpilot.etcd.v2.v2_client import FORM
from etcdpilot.model.etcd.gateway import is_off_by_default
from etcdpilot.model.etcd.v2_api import V2Store, serves_v2
from etcdpilot.model.etcd.versions import Version
from etcdpilot.model.findings import Severity
from etcdpilot.model.knowledge import Known
from etcdpilot.model.reports.client_path_results import GatewayState
from etcdpilot.observing.installed import local_consumers
from etcdpilot.observing.members.client_path_probes import http_apis
from lab.generators.doctor.fault_causes import PASSWORD, with_users
from lab.generators.doctor.real_faults import client_of, diagnosed, settled
from lab.support.etcd_versions import every_line
from lab.support.local.changing import Cluster
from lab.support.local.commands import Folder
from lab.support.local.raw_etcd import Binaries, Pki, RawCluster, binaries_of, free_ports
from lab.support.paths import cache_folder
from tests.support.diagnoses import diagnose_endpoints

pytestmark = [pytest.mark.no_rotation, pytest.mark.local]

OLD = [
    Binaries(version, folder / "etcd", folder / "etcdctl", None)
    for version in ("3.2.21", "3.3.15")
    if (folder := cache_folder() / "tools" / f"etcd-{version[:3]}").exists()
]
RELEASES = [*OLD, *map(binaries_of, every_line())]


def release(first=(3, 4), last=(9, 9)) -> Binaries:
    found = [each for each in RELEASES if first <= each.line <= last]
    if not found:
        pytest.skip(f"needs etcd between {first} and {last}: run lab/bin/binaries --tools")
    return found[-1]


def lone(binaries: Binaries, tmp_path: Path, *flags: str, tls: bool = False) -> RawCluster:
    return RawCluster(binaries, tmp_path / "cluster", members=1, tls=tls, extra=flags)


async def restart(cluster: RawCluster, *flags: str, name: str = "a") -> None:
    member = cluster.members[name]
    member.kill()
    member.start(cluster.initial_cluster, "existing", *flags)
    await member.up()


async def ready(cluster: RawCluster) -> None:
    async with client_of(cluster) as client:
        await settled(client)


async def restart_with_file(cluster: RawCluster, **more) -> Path:
    member, file = cluster.members["a"], cluster.folder / "etcd.yml"
    options = {
        "name": "a",
        "data-dir": str(cluster.folder / "a.etcd"),
        "listen-client-urls": member.client_url,
        "advertise-client-urls": member.client_url,
        "listen-peer-urls": member.peer_url.replace("https", "http"),
        "heartbeat-interval": 50,
        "election-timeout": 300,
    }
    file.write_text(json.dumps(options | more))
    await restart(cluster, "--config-file", str(file))
    return file


def finding(diagnosis, rule):
    return next((each for each in diagnosis.findings if each.rule == rule), None)


def doctor(folder: Folder, *arguments: str) -> dict[str, dict]:
    document = folder.run("doctor", "-o", "json", *arguments, code=None).document
    return {each["rule"]: each for each in document["findings"]}


def option_in(remedy) -> tuple[str, str]:
    return re.search(r"`([a-z-]+): (\S+)`", str(remedy)).groups()


async def put_v2(url: str) -> None:
    with HttpSession(Endpoint.parse(url), None) as session:
        assert (await session.request("PUT", "/v2/keys/a", "value=1", FORM)).status == 201


@pytest.mark.parametrize("binaries", RELEASES, ids=str)
async def test_the_known_defaults_are_those_of_the_real_releases(binaries, tmp_path):
    version = Version.parse(binaries.version)
    async with lone(binaries, tmp_path) as cluster:
        await ready(cluster)
        for options in ({}, {"config-file": "etcd.yml"}):
            if options:
                await restart_with_file(cluster)
            (member,) = (await diagnosed(cluster)).evidence.members
            is_off = is_off_by_default(options, version)
            assert member.gateway.value.state is (
                GatewayState.OFF if is_off else GatewayState.WORKS
            )
            assert member.v2 == Known(V2Store.EMPTY if serves_v2(options, version) else V2Store.OFF)


async def test_a_configuration_file_turns_the_gateway_of_3_4_off(tmp_path):
    async with lone(release(last=(3, 4)), tmp_path) as cluster:
        await ready(cluster)
        file = await restart_with_file(cluster)
        found = finding(await diagnosed(cluster), "CONS-003")
        assert found.severity is Severity.WARNING and str(file) in str(found.remedy)
        async with client_of(cluster) as client:
            await client.kv.put("/service/of/somebody", "else")
            assert finding(await diagnosed(cluster), "CONS-003").severity is Severity.WARNING
            await client.kv.put("/service/main/initialize", "7")
            await client.kv.put("/apisix/routes/", "init_dir")
        needed = finding(await diagnosed(cluster), "CONS-003")
        assert needed.severity is Severity.ERROR and "by APISIX and Patroni" in needed.why
        name, value = option_in(found.remedy)
        await restart_with_file(cluster, **{name: json.loads(value)})
        assert finding(await diagnosed(cluster), "CONS-003") is None


async def test_a_port_that_serves_only_grpc_is_named(tmp_path):
    async with lone(release(first=(3, 6)), tmp_path) as cluster:
        await ready(cluster)
        member = cluster.members["a"]
        member.kill()
        http = f"http://127.0.0.1:{free_ports(1)[0]}"
        member.start(cluster.initial_cluster, "existing", "--listen-client-http-urls", http)
        await ready(cluster)
        assert "only gRPC" in finding(await diagnosed(cluster), "CONS-003").what
        with HttpSession(Endpoint.parse(http), None) as session:
            assert (
                await session.request("POST", "/v3/kv/range", '{"key": "AA=="}', "application/json")
            ).status == 200


async def test_a_gateway_that_its_own_member_refuses_is_named(tmp_path):
    async with lone(release(), tmp_path, tls=True) as cluster:
        await ready(cluster)
        (tmp_path / "public").mkdir()
        public = Pki(tmp_path / "public")
        pair = (cluster.folder / name for name in ("client.pem", "client-key.pem"))
        own = TlsCredentials(cluster.pki.authority + public.authority, *map(Path.read_bytes, pair))
        config = ClientConfig(tuple(cluster.endpoints), own)

        async def with_certificate(of: Path):
            await restart(
                cluster, f"--cert-file={of}/server.pem", f"--key-file={of}/server-key.pem"
            )
            async with CoreClient(
                cluster.endpoints, tls=Tls(ca=own.ca, cert=own.certificate, key=own.key)
            ) as client:
                await settled(client)
            return finding(await diagnose_endpoints(config), "CONS-004")

        async with client_of(cluster) as client:
            await client.kv.put("/apisix/routes/", "init_dir")
        broken = await with_certificate(public.folder)
        assert "signed by a CA in its `trusted-ca-file`" in str(broken.remedy)
        assert broken.severity is Severity.ERROR and "needed by APISIX" in broken.why
        assert await with_certificate(cluster.folder) is None


@pytest.mark.skipif(not shutil.which("openssl"), reason="needs openssl")
async def test_with_auth_the_gateway_needs_a_certificate_without_common_name(folder, tmp_path):
    async with lone(release(), tmp_path, tls=True) as cluster:
        async with client_of(cluster) as client:
            await settled(client)
            await with_users(cluster, client)
        at = cluster.folder
        cluster.pki.ca.private_key_pem.write_to_path(str(at / "ca-key.pem"))
        selecting = ("--endpoints", cluster.endpoints[0], "--cacert", f"{at}/ca.pem")
        found = doctor(folder, *selecting, f"--cert={at}/client.pem", f"--key={at}/client-key.pem")
        assert found["CONS-005"]["severity"] == "info"
        files = {"CA-CERT": "ca.pem", "CA-KEY": "ca-key.pem"}
        for command in found["CONS-005"]["commands"]:
            argv = [files.get(word, word) for word in command["argv"]]
            subprocess.run(argv, cwd=at, check=True, capture_output=True)
        issued = (f"--cert={at}/gateway.crt", f"--key={at}/gateway.key")
        login = {"ETCDCTL_USER": f"root:{PASSWORD}"}
        document = folder.run("doctor", "-o", "json", *selecting, *issued, env=login).document
        assert document["auth_enabled"] is True
        assert document["client_paths"][0]["gateway"] == {"state": "works", "prefix": "/v3"}


async def test_a_client_port_without_certificates_is_seen_despite_a_configuration_file(tmp_path):
    async with lone(release(), tmp_path, tls=True) as cluster:
        await ready(cluster)
        at = cluster.folder
        serving = {"cert-file": f"{at}/server.pem", "key-file": f"{at}/server-key.pem"}
        strict = serving | {"client-cert-auth": True, "trusted-ca-file": f"{at}/ca.pem"}
        for security in (serving, strict):
            await restart_with_file(cluster, **{"client-transport-security": security})
            await ready(cluster)
            found = finding(await diagnosed(cluster), "AUTH-002")
            assert (found is None) == (security is strict)


async def test_patroni_with_the_section_of_the_v2_api_is_named(tmp_path, monkeypatch):
    file = tmp_path / "patroni.yml"
    monkeypatch.setattr(local_consumers, "PATRONI", (str(file),))
    monkeypatch.setattr(local_consumers, "FILES", (str(file),))
    async with lone(release(), tmp_path) as cluster:
        await ready(cluster)
        file.write_text(f"etcd:\n  hosts: 127.0.0.1:{cluster.members['a'].client_port}\n")
        first = (await diagnosed(cluster)).findings[0]
        assert first.rule == "CONS-006"
        file.write_text(file.read_text().replace(*re.findall(r"`(\w+)`", str(first.remedy))))
        assert not (await diagnosed(cluster)).is_bad
        await restart(cluster, "--enable-grpc-gateway=false")
        first = (await diagnosed(cluster)).findings[0]
        assert (first.rule, first.severity) == ("CONS-003", Severity.ERROR)


@pytest.mark.parametrize("mistake", ["port", "scheme"])
async def test_an_advertised_client_url_that_cannot_work_is_named(mistake, tmp_path):
    async with lone(release(), tmp_path) as cluster:
        await ready(cluster)
        wrong = {
            "port": f"http://127.0.0.1:{free_ports(1)[0]}",
            "scheme": cluster.endpoints[0].replace("http", "https"),
        }[mistake]
        other = cluster.endpoints[0].replace("127.0.0.1", "localhost")
        await restart(cluster, "--advertise-client-urls", f"{wrong},{other}")
        found = finding(await diagnosed(cluster), "CLU-029")
        assert found.severity is Severity.WARNING and wrong in found.what
        assert other in option_in(found.remedy)[1].split(",")
        await restart(cluster, "--{}={}".format(*option_in(found.remedy)))
        assert finding(await diagnosed(cluster), "CLU-029") is None


async def test_a_port_that_serves_both_schemes_may_advertise_both(tmp_path):
    async with lone(release(), tmp_path, tls=True) as cluster:
        await ready(cluster)
        both = f"{cluster.endpoints[0]},{cluster.endpoints[0].replace('https', 'http')}"
        await restart(cluster, f"--listen-client-urls={both}", f"--advertise-client-urls={both}")
        await ready(cluster)
        diagnosis = await diagnosed(cluster)
    assert len(diagnosis.evidence.members[0].entry.client_urls) == 2
    assert finding(diagnosis, "CLU-029") is None


async def test_the_gateway_works_before_all_first_members_have_started(tmp_path):
    cluster = RawCluster(release(), tmp_path / "cluster", tls=False)
    try:
        cluster.start("a", "b")
        await cluster.up("a", "b")
        with HttpSession(Endpoint.parse(cluster.endpoints[0]), None) as session:
            for _ in range(300):
                if '"3.0.0"' in (await session.request("GET", "/version")).body:
                    break
                await asyncio.sleep(0.1)
            else:
                pytest.fail("the cluster has not chosen its first version")
            assert (await http_apis(session, 30)).gateway.value.state is GatewayState.WORKS
    finally:
        cluster.destroy()


async def test_an_advertised_host_that_the_certificate_lacks_is_named_once(tmp_path):
    async with lone(release(), tmp_path, tls=True) as cluster:
        await ready(cluster)
        used = cluster.endpoints[0]
        other = used.replace(".0.1:", ".0.2:")
        await restart(
            cluster, f"--listen-client-urls={used},{other}", f"--advertise-client-urls={other}"
        )
        await ready(cluster)
        naming = [each for each in (await diagnosed(cluster)).findings if "127.0.0.2" in each.what]
        assert [each.rule for each in naming] == ["TLS-003"]


def test_with_a_cluster_file_apply_corrects_the_peer_url_and_the_gateway(tmp_path):
    cluster = Cluster.at(tmp_path)
    try:
        cluster.begin_with(1, "--etcd-dir", str(release().etcd), "--no-tls")
        cluster.file.write_text(
            set_option(cluster.file.read_text(), "enable-grpc-gateway", "false")
        )
        cluster.run("apply", "--yes")
        wrong = f"--peer-urls=http://127.0.0.1:{cluster.ports[1][1]}"
        cluster.run("ctl", "--", "member", "update", cluster.rows()["etcd-0"]["id"], wrong)
        found = doctor(cluster)
        assert next(iter(found)) == "CLU-028"
        assert found["CLU-028"]["commands"] == found["CONS-003"]["commands"]
        option = option_in(found["CONS-003"]["remedy"])
        cluster.file.write_text(set_option(cluster.file.read_text(), *option))
        cluster.run(*found["CLU-028"]["commands"][0]["argv"][1:], "--yes")
        assert not {"CLU-028", "CONS-003"} & doctor(cluster).keys()
    finally:
        cluster.close()


async def test_an_outdated_peer_url_is_corrected_before_a_member_is_added(folder, tmp_path):
    async with lone(release(), tmp_path) as cluster:
        await ready(cluster)
        member, newcomer = cluster.members["a"], cluster.new_member("b")
        old, member.peer_port = member.peer_url, free_ports(1)[0]
        await restart(cluster)
        selecting = ("--endpoints", member.client_url)
        adding = ("member", "add", "b", newcomer.peer_url, *selecting, "--yes")
        found = doctor(folder, *selecting)["CLU-028"]
        assert old in found["what"]
        assert found["commands"][0]["line"] in folder.run(*adding, code=3).err
        folder.run(*found["commands"][0]["argv"][1:], "--yes")
        assert old not in folder.run(*adding).out
        newcomer.start(cluster.initial_cluster, "existing")
        await newcomer.up()
        await ready(cluster)

        # etcd ignores this option now, so it may stay as it was.
        await restart(cluster, "--initial-advertise-peer-urls", old)
        assert "CLU-028" not in doctor(folder, *selecting)


async def test_an_outdated_peer_url_is_found_without_the_options_of_the_member(folder, tmp_path):
    async with lone(release(), tmp_path) as cluster:
        await ready(cluster)
        member = cluster.members["a"]
        url, peer = (
            each.replace(".0.1:", ".0.2:") for each in (member.client_url, member.peer_url)
        )
        moved = {
            "listen-client-urls": f"{member.client_url},{url}",
            "advertise-client-urls": url,
            "listen-peer-urls": peer,
        }
        await restart_with_file(cluster, **moved)
        (command,) = doctor(folder, "--endpoints", url)["CLU-028"]["commands"]
        assert peer in command["argv"]
        folder.run(*command["argv"][1:], "--yes")
        assert "CLU-028" not in doctor(folder, "--endpoints", url)


async def test_v2_keys_are_seen_despite_a_configuration_file(folder, tmp_path):
    """By `doctor`, by a backup, and by a plan that takes one."""
    async with lone(release(last=(3, 5)), tmp_path) as cluster:
        await ready(cluster)
        await restart_with_file(cluster, **{"enable-v2": True, "quota-backend-bytes": 2**20})
        selecting = ("--endpoints", cluster.endpoints[0])
        assert "no keys" in finding(await diagnosed(cluster), "VER-004").what
        await put_v2(cluster.endpoints[0])
        assert "has keys" in finding(await diagnosed(cluster), "VER-004").what
        folder.run("backup", "save", "a.db", *selecting)
        assert len(list(folder.path.rglob("*.v2.jsonl"))) == 1
        async with client_of(cluster) as client:
            with pytest.raises(OutOfSpace):
                await client.kv.put("large", "x" * 2**20)
        folder.run("recover", "nospace", *selecting, "--yes", code=None)
        assert len(list(folder.path.rglob("*.v2.jsonl"))) == 2


async def test_a_release_that_the_table_lacks_can_be_checked_as_advised(folder, tmp_path):
    real = release(first=(3, 5), last=(3, 5))
    unknown = re.sub(r"\d(?=\d?$)", "9", real.version)
    if Version.parse(unknown).patch < 90:
        pytest.skip("needs a patch number with two digits")
    copy = tmp_path / "etcd"
    copy.write_bytes(real.etcd.read_bytes().replace(real.version.encode(), unknown.encode()))
    copy.chmod(0o755)
    async with lone(replace(real, etcd=copy), tmp_path) as cluster:
        await ready(cluster)
        (command,) = doctor(folder, "--endpoints", cluster.endpoints[0])["VER-006"]["commands"]
        said = folder.run(*command["argv"][1:]).out
        assert said.startswith("✓") and "Also checked: a write; a lease renewal at" in said
    copy.unlink()
