"""Quadlets, podman-compose, subpaths and start scripts. Their advice is run as it is printed."""

import json
import shlex

import pytest

from lab.generators.broken.containers.reader import edit_files
from lab.hosts.engine_image import why_no_engines
from lab.hosts.installations.container_images import image_name
from lab.hosts.installations.containers import (
    APP,
    CLOSED,
    CLUSTER,
    IMAGE,
    RELEASE,
    THREE,
    booted,
    site,
)
from lab.support.extent import only_long
from lab.support.waits import until
from tests.hosts.host_option import lines_of

__all__ = ["booted", "site"]
WHY_NOT = why_no_engines()
pytestmark = [
    pytest.mark.skipif(bool(WHY_NOT), reason=str(WHY_NOT)),
    pytest.mark.timeout(600),
    only_long,
]

BITNAMI = image_name(RELEASE, is_bitnami=True)
BITNAMI_CLUSTER = (
    CLUSTER.replace(IMAGE, BITNAMI)
    .replace("    command: etcd\n", "")
    .replace(':/store"', ':/bitnami/etcd"')
    .replace("ETCD_DATA_DIR: /store", 'ALLOW_NONE_AUTHENTICATION: "yes"')
)
QUADLET = f"""\
[Container]
ContainerName=etcd
Image={IMAGE}
Network=host
User=1234
Volume={APP}/etcd:/d
Environment=ETCD_DATA_DIR=/d
Exec=etcd
CgroupsMode=enabled
[Service]
# Podman 4.3 is older than the generator, and leaves this file behind.
ExecStartPre=rm -f /run/etcd.cid
"""


def follow_until_healthy(site):
    """Return the first findings that it has followed."""
    followed, said = [], ""
    while (first := site.first_finding())["severity"] in ("error", "critical"):
        assert first not in followed, said
        followed.append(first)
        assert len(followed) < 7 and "/proc/" not in json.dumps(first), followed
        edit_files(first, site.host)
        for line in lines_of(first):
            if line.startswith("etcdpilot "):
                site.run(f"{line} --yes", check=False)  # other findings may be left
            else:
                said = site.host.run(line, timeout=300).stdout
        site.run("sleep 9")  # for its start, or its crash
    return followed


def rot(site, name):
    """Change the values in the database of a member that runs."""
    site.run("docker restart " + name)  # commits its last writes
    site.wait_for_keys(name)
    with (site.host.root / APP[1:] / name / "member/snap/db").open("r+b") as file:
        content = file.read()
        for at in (at for at in range(len(content)) if content.startswith(b"value", at)):
            file.seek(at)
            file.write(b"wrong")


def test_a_quadlet_that_is_down_is_found_and_repaired_through_its_unit(site):
    file = "/etc/containers/systemd/etcd.container"
    site.run(
        "podman load -i /root/etcd.tar; install -d -o 1234 etcd; mkdir -p /etc/containers/systemd"
    )
    site.run(f"printf %s {shlex.quote(QUADLET)} >{file}; systemctl daemon-reload")
    try:
        site.run("systemctl start etcd || { journalctl -n 20 -u etcd >&2; false; }")
        site.fill("etcd", engine="podman")
        site.run("systemctl stop etcd; chown -R 0 etcd")
        assert not site.run("podman ps -aq").stdout
        (first,) = follow_until_healthy(site)
        assert (first["rule"], first["where"], first["container"]) == (
            "DATA-020",
            "default",
            "etcd",
        )

        site.run(
            "systemctl stop etcd; truncate -s 8192 etcd/member/snap/db; systemctl start etcd || :"
        )
        until(lambda: not site.run("podman ps -aq").stdout)
        assert "DATA-016" in site.pilot("repair --yes", over_ssh=True).stdout

        site.run("systemctl restart etcd")
        site.wait_for_keys("etcd", engine="podman")
        assert "ready to serve" in site.pilot("logs etcd").stdout
    finally:
        site.run(f"systemctl stop etcd; rm {file}; systemctl daemon-reload")


def test_a_container_of_podman_compose_is_repaired_and_gets_its_commands(site):
    text = CLOSED.replace("restart: always", "network_mode: host") + "x-podman: {in_pod: false}\n"
    site.run(f"podman load -i /root/etcd.tar; printf %s {shlex.quote(text)} >compose.yaml")
    try:
        site.run("podman-compose up -d")
        site.fill("etcd", engine="podman")
        site.damage("etcd", engine="podman")
        site.pilot("repair --yes")
        findings = json.loads(site.pilot("doctor -o json").stdout)["findings"]
        (line,) = {x for each in findings for x in lines_of(each) if x.startswith("podman-compose")}
        assert "etcd:/etcd" in site.host.run(line).stdout
        site.run("podman-compose down && podman-compose up -d")
        site.wait_for_keys("etcd", engine="podman")
    finally:
        site.run("podman rm -af")


def test_only_the_data_below_a_subpath_gets_the_user_that_the_image_names(site):
    volume = "/var/lib/containerd/docker/volumes/parts/_data"
    site.run(
        f"docker volume create parts; install -d -o 1000 {volume}/one; touch {volume}/one/other"
    )
    mount = "--mount source=parts,target=/d,volume-subpath=one"
    site.run(
        f"docker run -d --name etcd --net host -u admin {mount} --entrypoint etcd {BITNAMI} --data-dir /d"
    )
    site.fill("etcd")
    site.run(f"docker stop etcd; chown -R 0 {volume}; docker start etcd; docker wait etcd")

    site.pilot("repair --yes")

    site.wait_for_keys("etcd")
    assert site.run(f"stat -c %u {volume} {volume}/one/other").stdout.split() == ["0", "0"]


def test_a_script_that_ignores_the_volume_and_drops_root_ends_with_its_data_on_a_volume(site):
    variables = "[ALLOW_NONE_AUTHENTICATION=yes, ETCD_DATA_DIR=/data]"
    keys = ("container_name: etcd", f"image: {BITNAMI}", "user: root", "restart: always")
    keys += ("volumes: ['./etcd:/data']", f"environment: {variables}")
    site.up("\n    ".join(("services:\n  etcd:", *keys)) + "\n")
    until(lambda: "permission denied" in site.run("docker logs etcd").stderr)

    assert [each["rule"] for each in follow_until_healthy(site)] == ["DATA-022", "CLU-080"]

    site.fill("etcd")
    site.down_and_up("etcd")


def test_a_script_that_fails_is_quoted_and_its_member_is_started_or_rejoins(site):
    site.compose(BITNAMI_CLUSTER, *THREE)
    site.run("echo 12ab >etcd3/data/member_id; docker restart etcd3; docker wait etcd3")
    (first,) = follow_until_healthy(site)
    assert "before etcd starts" in first["what"] and "member not found" in first["why"]

    site.run("docker stop etcd2; truncate -s 8192 etcd2/data/member/snap/db")
    site.run("echo 12ab >etcd2/data/member_id")
    site.pilot("repair --yes")

    site.run("test -f etcd2/data.repairs/member.aside-*/snap/db")
    site.down_and_up(*THREE)


def test_one_of_three_without_volumes_was_created_again(site):
    lines = (x for x in CLUSTER.splitlines(keepends=True) if "volumes" not in x and "user" not in x)
    site.compose("".join(lines), *THREE)
    site.run("docker compose up -d --force-recreate etcd2; docker wait etcd2")

    followed = follow_until_healthy(site)

    assert [each["where"] for each in followed] == ["etcd2", "etcd2", "etcd1", "etcd3"]
    site.down_and_up(*THREE)


def test_variables_with_colons_are_corrected_without_leaving_the_data(site):
    variables = ("NAME: node0", "DATA_DIR: /d", "LISTEN_CLIENT_URLS: http://0.0.0.0:2379")
    variables += ("ADVERTISE_CLIENT_URLS: http://etcd:2379",)
    keys = ("container_name: etcd", f"image: {IMAGE}", "command: etcd", "volumes: ['./etcd:/d']")
    keys += ("environment:", *(f'  - "ETCD_{each}"' for each in variables))
    site.compose("\n    ".join(("services:\n  etcd:", *keys)) + "\n", "etcd")

    assert [each["rule"] for each in follow_until_healthy(site)] == ["DATA-022", "CLU-080"]

    site.down_and_up("etcd")
    assert "value" in site.pilot("kv get /app/1").stdout


def test_a_member_on_its_own_loopback_address_is_asked_from_inside(site):
    site.run(f"docker run -d --name etcd -v {APP}/etcd:/d {IMAGE} etcd --data-dir /d")
    site.fill("etcd")
    (first,) = follow_until_healthy(site)
    assert "serves 100 keys" in first["why"]
    assert "value" in site.pilot("kv get /app/1").stdout


def test_a_leader_whose_values_differ_rejoins_while_the_others_run(site):
    site.compose(CLUSTER, *THREE)
    rot(site, "etcd3")
    own_id = "$(docker exec etcd3 etcdctl endpoint status | cut -d , -f 2)"
    site.run(
        f"docker exec etcd1 etcdctl --endpoints etcd1:2379,etcd2:2379,etcd3:2379 move-leader {own_id}"
    )
    processes = "docker inspect -f '{{.State.Pid}}' etcd1 etcd2"
    before = site.run(processes).stdout

    site.pilot("repair --yes --member etcd1")

    site.wait_for_keys(*THREE)
    assert site.run(processes).stdout == before


@pytest.mark.parametrize(("kept", "given_up"), [("etcd1", "etcd3"), ("etcd3", "etcd1")])
def test_of_separate_histories_the_named_side_is_kept(site, kept, given_up):
    site.compose(CLUSTER, *THREE)
    site.run("docker stop etcd3")
    site.run("docker compose run -d --name alone etcd3 etcd --force-new-cluster")
    until(
        lambda: not site.run("docker exec alone etcdctl put side etcd3", check=False).returncode, 60
    )
    site.run("docker exec etcd1 etcdctl put side etcd1")
    site.run("docker stop alone; docker rm alone; docker start etcd3")
    assert f"--member {given_up}" in site.pilot("repair --yes", code=3).stderr

    site.pilot(f"repair --yes --member {kept}")

    site.down_and_up(*THREE)
    assert all(kept in site.run(f"docker exec {x} etcdctl get side").stdout for x in THREE)


def test_a_container_whose_database_is_deleted_is_not_recreated(site):
    site.compose(CLOSED.replace("127.0.0.1", "0.0.0.0"), "etcd")
    site.run("rm etcd/member/snap/db")
    first = site.first_finding()
    assert "was deleted" in first["what"] and "docker" not in str(lines_of(first)), first


@pytest.mark.parametrize("link", ["current", "etcd.yml"])
def test_a_container_whose_next_start_would_use_other_data_is_not_recreated(site, link):
    urls = "listen-client-urls: http://0.0.0.0:2379\nadvertise-client-urls: http://etcd:2379"
    site.run(f"mkdir current.1; printf 'data-dir: /etcd/one\n{urls}' >etcd.yml.1")
    site.run("ln -s current.1 current; ln -s etcd.yml.1 etcd.yml")
    keys = ("container_name: etcd", f"image: {IMAGE}", "command: etcd --config-file /etcd.yml")
    keys += ("volumes: ['./current:/etcd', './etcd.yml:/etcd.yml']",)
    site.compose("\n    ".join(("services:\n  etcd:", *keys)) + "\n", "etcd")
    site.run("cp -a current.1 current.2; sed s/one/two/ etcd.yml.1 >etcd.yml.2")
    site.run(f"ln -sfn {link}.2 {link}")

    findings = json.loads(site.pilot("doctor -o json", code=1).stdout)["findings"]

    assert "next start" in findings[0]["what"], findings
    assert not any("docker" in line for each in findings for line in lines_of(each))
    assert "current.1" in site.run(" && ".join(lines_of(findings[0]))).stdout
    site.pilot("repair --yes", code=1)
    site.run(f"ln -sfn {link}.1 {link}")
    site.pilot("doctor")
    site.down_and_up("etcd")


def test_each_paused_container_is_killed_and_restarted_by_one_command(site):
    site.compose(CLUSTER, *THREE)
    site.run("docker pause etcd2 etcd3")
    printed = site.pilot("doctor", code=1).stdout
    assert "(member" not in printed
    findings = json.loads(site.pilot("doctor -o json", code=1).stdout)["findings"]
    urgent = (each for each in findings if each["severity"] == "critical")
    lines = [line for each in urgent for line in lines_of(each) if "docker" in line]
    assert lines == [f"docker kill {x} && docker restart {x}" for x in THREE[1:]]
    site.run(" && ".join(lines))
    site.wait_for_keys(*THREE)


def test_repair_does_not_let_a_paused_container_run_before_its_restart(site):
    site.compose(CLUSTER, *THREE)
    site.run("docker pause etcd2 etcd3")
    site.pilot("repair --yes")
    site.wait_for_keys(*THREE)
    site.run("docker logs etcd2 >log 2>&1 && ! grep 'received signal' log")
