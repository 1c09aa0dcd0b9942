"""Finding the etcd of this machine, and a certificate for it, through its manifest or unit."""

from __future__ import annotations

import shutil
import socket
import subprocess
import threading
from pathlib import Path

import pytest
import trustme

from etcdpilot.hosts.scripts.etcd_search import FIND, PROCESSES
from etcdpilot.observing.installed import own_machine
from etcdpilot.observing.installed.own_machine import (
    access_at,
    access_to,
    endpoints_of,
    find_own_etcds,
)
from lab.support.waits import until
from tests.unit.observing.kubeadm_node import FLAGS, KUBEADM


@pytest.fixture
def root(tmp_path: Path) -> Path:
    """The root directory of a machine with certificates of kubeadm below /pki."""
    folder, ca = tmp_path / "pki" / "etcd", trustme.CA()
    folder.mkdir(parents=True)
    ca.cert_pem.write_to_path(str(folder / "ca.crt"))
    for name in ("server", "healthcheck-client"):
        leaf = ca.issue_cert(f"{name}.invalid")
        leaf.private_key_pem.write_to_path(str(folder / f"{name}.key"))
        leaf.cert_chain_pems[0].write_to_path(str(folder / f"{name}.crt"))
    return tmp_path


def write(path: Path, text: str) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text)


def unit(root: Path, name: str, arguments: str) -> None:
    text = f"[Service]\nExecStart=/usr/bin/etcd {arguments}\n"
    write(root / f"etc/systemd/system/{name}.service", text)


def test_a_client_certificate_next_to_the_ca_of_the_local_member_is_used(root: Path) -> None:
    write(root / "etc/kubernetes/manifests/etcd.yaml", KUBEADM)
    (found,) = find_own_etcds(root)
    access = access_at(endpoints_of(found), found)
    assert access is not None and found.where == "/etc/kubernetes/manifests/etcd.yaml"
    assert access.cacert == "/pki/etcd/ca.crt"
    assert access.cert == "/pki/etcd/healthcheck-client.crt"
    assert access.key == "/pki/etcd/healthcheck-client.key"


@pytest.mark.parametrize(("answer", "count"), [(b"\0", 1), (b"SSH-2.0", 2), (b"", 2)])
def test_the_other_members_are_asked_only_if_the_local_one_does_not_answer(
    root: Path, monkeypatch: pytest.MonkeyPatch, answer: bytes, count: int
) -> None:
    def greet() -> None:
        with server.accept()[0] as line:
            line.recv(100)
            line.sendall(answer)

    monkeypatch.setattr(own_machine, "ACCEPT_SECONDS", 30)
    with socket.create_server(("127.0.0.1", 0)) as server:
        url = f"http://127.0.0.1:{server.getsockname()[1]}"
        unit(root, "etcd", f"--advertise-client-urls={url} --initial-cluster=b=http://127.0.0.2:1")
        threading.Thread(target=greet, daemon=True).start()
        access = access_to(find_own_etcds(root)[0])
    assert access is not None and access.endpoints[0] == url and len(access.endpoints) == count


def test_the_arguments_of_a_running_process_are_not_trusted(root: Path) -> None:
    """Any user can start a program that runs as root, such as `su`, under the name etcd."""
    words = ["etcd", "--", "root", "--advertise-client-urls=http://127.0.0.1:6666"]
    write(root / "proc/812/cmdline", "\0".join(words))
    write(root / "proc/812/cgroup", "0::/system.slice/cron.service\n")
    assert find_own_etcds(root) == ()


def test_a_configuration_file_is_read_instead_of_other_options(root: Path) -> None:
    write(
        root / "etc/etcd.yml",
        "advertise-client-urls: http://10.0.0.8:2379\ninitial-cluster: b=http://10.0.0.8:2380\n"
        "client-transport-security: {cert-file: /pki/etcd/server.crt}\n",
    )
    unit(root, "etcd", "--config-file /etc/etcd.yml --advertise-client-urls http://ignored:1")
    (found,) = find_own_etcds(root)
    assert endpoints_of(found) == ("http://10.0.0.8:2379",)
    assert found.options["cert-file"] == "/pki/etcd/server.crt"


def test_any_unit_that_starts_etcd_is_found(root: Path) -> None:
    unit(root, "keys", "--advertise-client-urls=http://10.0.0.7:2379")
    write(root / "usr/lib/systemd/system/keys.service", "[Service]\nExecStart=/usr/bin/true\n")
    write(root / "etc/systemd/system/save.service", "[Service]\nExecStart=/bin/sh /etc/etcd/save\n")
    assert [each.where for each in find_own_etcds(root)] == ["keys.service"]


@pytest.mark.parametrize(
    "service",
    [
        "Type=oneshot\nExecStart=/bin/sh /opt/backup.sh /var/backups/etcd 7",
        "ExecStart=/usr/local/bin/etcd-backup.sh",
    ],
)
def test_a_service_that_saves_backups_is_not_taken_for_a_member(root: Path, service: str) -> None:
    unit(root, "etcd", "--advertise-client-urls=http://10.0.0.7:2379")
    write(root / "etc/systemd/system/etcd-backup.service", f"[Service]\n{service}\n")
    assert [each.where for each in find_own_etcds(root)] == ["etcd.service"]
    # The script that looks at hosts over SSH.
    look = FIND.replace("/etc/systemd/system", str(root / "etc/systemd/system"))
    stubs = 'say() { echo "$2"; }; describe() { echo "$1"; }; systemctl() { echo "Id=$5"; }\n'
    ours = "shown='ActiveState=active /ours/guard.sh ' marker=/ours/guard.sh\n"
    found = subprocess.run(["sh", "-c", stubs + ours + look], capture_output=True, text=True)
    assert "Id=etcd.service" in found.stdout and "etcd-backup" not in found.stdout


@pytest.mark.parametrize(
    ("name", "is_member"),
    [("etcd", True), ("etcd-3.5.17", True), ("etcd-backup.sh", False), ("etcd-defrag", False)],
)
def test_other_programs_that_are_called_after_etcd_are_not_taken_for_members(
    tmp_path: Path, name: str, is_member: bool
) -> None:
    program = shutil.copy(shutil.which("sleep") or "", tmp_path / name)
    with subprocess.Popen([program, "60"]) as process:
        try:
            until(Path(f"/proc/{process.pid}/cmdline").read_bytes)
            found = subprocess.run(
                ["sh", "-c", f"{PROCESSES}\netcd_processes"],
                capture_output=True,
                text=True,
                check=True,
            )
        finally:
            process.kill()
    assert (str(process.pid) in found.stdout.split()) is is_member


def test_if_the_etcd_of_kubeadm_is_down_the_other_members_are_read_from_its_manifest(
    root: Path,
) -> None:
    write(root / "etc/kubernetes/manifests/etcd.yaml", KUBEADM)
    (found,) = find_own_etcds(root)
    assert endpoints_of(found) == ("https://10.0.0.5:2379", "https://10.0.0.6:2379")
    assert found.where == "/etc/kubernetes/manifests/etcd.yaml"


def test_if_a_service_is_down_its_unit_and_environment_file_are_read(root: Path) -> None:
    write(
        root / "etc/systemd/system/etcd.service",
        "[Service]\nEnvironmentFile=-/etc/etcd.env\nEnvironment=IP=10.0.0.9\n"
        "ExecStart=/usr/bin/etcd \\\n  --advertise-client-urls http://${IP}:2379\n",
    )
    write(
        root / "etc/etcd.env",
        "# ours\nETCD_INITIAL_CLUSTER='a=http://10.0.0.9:2380,b=http://b:2380'\n",
    )
    (found,) = find_own_etcds(root)
    assert endpoints_of(found) == ("http://10.0.0.9:2379", "http://b:2379")


def test_without_a_client_certificate_the_member_is_still_looked_at(root: Path) -> None:
    unit(root, "etcd", FLAGS)
    for path in (root / "pki/etcd").glob("*.key"):
        path.unlink()
    access = access_to(find_own_etcds(root)[0])
    assert access is not None and (access.cacert, access.cert) == ("/pki/etcd/ca.crt", "")
