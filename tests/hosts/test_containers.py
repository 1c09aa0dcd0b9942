"""`doctor` and `repair` with real Docker, Compose and Podman."""

import json
import shlex
import signal
import subprocess

import pytest

from lab.hosts.engine_image import why_no_engines
from lab.hosts.etcd_binaries import etcd_folder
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
from lab.hosts.kubernetes.cluster import ETCDPILOT
from lab.support.extent import only_long
from lab.support.waits import until
from tests.hosts.host_option import lines_of
from tests.hosts.printed_remedies import edit_files

__all__ = ["booted", "site"]
WHY_NOT = why_no_engines()
pytestmark = [pytest.mark.skipif(bool(WHY_NOT), reason=str(WHY_NOT)), pytest.mark.timeout(600)]

# Stands before a program, and kills the repair after the first call with a word.
KILLER = """#!/bin/sh
/usr/bin/{program} "$@" || exit
case "$*" in *{word}*) kill -9 $(cat /run/repair.pid) $PPID ;; esac
"""


def kill_repair(site, program, word):
    killer = site.host.root / APP[1:] / program
    killer.write_text(KILLER.format(program=program, word=word))
    killer.chmod(0o755)
    repair = "echo $$ >/run/repair.pid; exec etcdpilot repair --yes --rebuild"
    assert site.run(f"PATH={APP}:$PATH sh -c '{repair}'; echo $?").stdout.split()[-1] == "137"


def fill_up(site, key, size):
    put = f"head -c {size} /dev/zero | docker exec -i etcd etcdctl put {key}"
    assert "space exceeded" in site.run(f"for n in $(seq 30); do {put} || break; done").stderr


def fill_until_unhealed(site, key, repair, size=700_000):
    """Large values leave free pages, so a defragmentation may be enough at first."""
    for _ in range(6):
        fill_up(site, key, size)
        if (done := site.pilot(repair, code=None)).returncode:
            break
    return done.stdout + done.stderr


@only_long
def test_a_container_that_is_stopped_again_and_again_is_reported(site):
    site.compose(CLOSED, "etcd")
    for count in range(1, 4):
        site.host.kill("etcd", signal.SIGTERM)
        restarts = "docker inspect -f '{{.RestartCount}}' etcd"
        until(lambda: site.run(restarts).stdout.strip() == str(count), 60)  # noqa: B023
        site.wait_for_keys("etcd")
    first = site.first_finding()
    assert first["rule"] == "CLU-037" and "stops it with a signal" in first["what"]

    site.run("docker restart etcd")
    site.wait_for_keys("etcd")
    assert site.first_finding()["rule"] != "CLU-037"


@only_long
def test_a_damaged_database_without_a_published_port_is_repaired_over_ssh(site):
    site.compose(CLOSED, "etcd")
    site.damage("etcd")
    until(lambda: "panic" in site.pilot("logs etcd").stdout)
    assert "docker stop etcd" in site.pilot("repair --data-dir etcd --yes", code=3).stderr

    assert "DATA-016" in site.pilot("repair --yes", over_ssh=True).stdout

    site.down_and_up("etcd")
    assert "100 keys" in site.pilot("backup save saved.db").stdout
    site.pilot("recover nospace --yes --state state")
    site.run("test -d state/clusters")


@only_long
def test_data_that_was_renamed_on_a_volume_is_listed_and_brought_back(site):
    site.compose(CLOSED, "etcd")
    site.run("docker kill etcd; mv etcd/member etcd/member.bak")
    (copy,) = json.loads(site.pilot("backup list -o json").stdout)["kept_copies"]
    assert copy["name"] in site.pilot("backup list", over_ssh=True).stdout
    assert copy["name"] in site.pilot("backup list --data-dir etcd").stdout

    site.pilot(f"repair --data-dir etcd --backup {copy['name']} --yes --accept-data-loss --rebuild")

    site.run("docker start etcd")
    site.wait_for_keys("etcd")


@pytest.fixture
def without_forwarding(site):
    setting = "/etc/ssh/sshd_config.d/forwarding.conf"
    site.run(f"echo DisableForwarding yes >{setting}; systemctl restart ssh")
    yield
    site.run(f"rm {setting}; systemctl restart ssh")


@pytest.fixture
def etcdctl_of_controller(site, tmp_path):
    """Run another etcd on the default ports, in the network of the lab's controller."""
    programs = etcd_folder() / RELEASE

    def etcdctl(words):
        return site.lab.controller([programs / "etcdctl", *words.split()], check=False).stdout

    with site.lab.start([programs / "etcd", "--data-dir", tmp_path, "--log-level=error"]) as etcd:
        try:
            until(lambda: "OK" in etcdctl("put /app/1 own"), 120)
            yield etcdctl
        finally:
            etcd.kill()


@pytest.mark.usefixtures("without_forwarding")
def test_the_etcd_of_the_controller_is_not_taken_for_a_container(site, etcdctl_of_controller):
    site.compose(CLOSED, "etcd")
    assert "DisableForwarding" in site.pilot("kv del /app/1", over_ssh=True, code=5).stderr

    site.up(CLOSED + '    ports: ["12379:2379"]\n')
    site.wait_for_keys("etcd")
    site.pilot("kv del /app/1", over_ssh=True)

    assert "own" in etcdctl_of_controller("get /app/1")
    assert not site.run("docker exec etcd etcdctl get /app/1").stdout


@only_long
@pytest.mark.usefixtures("without_forwarding", "etcdctl_of_controller")
@pytest.mark.parametrize("names", [("etcd",), THREE], ids=len)
def test_containers_are_diagnosed_and_repaired_through_their_published_ports(site, names):
    site.compose(CLUSTER if names == THREE else CLOSED + '    ports: ["2379:2379"]\n', *names)
    site.pilot("doctor", over_ssh=True)
    site.run(f"docker pause {names[0]}")
    assert site.pilot("status", over_ssh=True, code=None).returncode
    site.run(f"docker unpause {names[0]}")
    site.damage(names[0])

    site.pilot("repair --yes", over_ssh=True)

    site.wait_for_keys(*names)


@only_long
def test_a_database_full_of_history_is_healed_and_one_full_of_keys_gets_a_diff(site):
    site.compose(CLOSED, "etcd")
    repair = "repair --yes --delete-history"
    assert repair in fill_until_unhealed(site, "same", "repair --yes")
    site.run("docker exec etcd etcdctl get same --rev 2")
    site.run(
        f"etcdpilot {repair} --details >said & "
        "for _ in $(seq 3000); do grep -q 1/ said && break; sleep 0.02; done; kill -9 $!"
    )
    site.pilot(repair)
    site.down_and_up("etcd")
    site.run("docker exec etcd etcdctl put works again")
    advice = fill_until_unhealed(site, "$$-$n", repair, size=200_000)  # larger ones leave room
    assert "+       - ETCD_QUOTA_BACKEND_BYTES=" in advice
    assert site.host.read(f"{APP}/docker-compose.yml") == CLOSED.strip()


@only_long
@pytest.mark.rotates("names")
@pytest.mark.parametrize("moment", ["docker stop", "mv snap/db", "docker start"])
@pytest.mark.parametrize("names", [("etcd",), THREE], ids=len)
def test_a_killed_rebuild_is_finished_and_leaves_no_member_stopped(site, names, moment):
    site.compose(CLUSTER if names == THREE else CLOSED, *names)
    site.damage(*names[-2:])
    kill_repair(site, *moment.split())

    site.pilot("repair --yes --rebuild")

    site.wait_for_keys(*names)
    assert not list((site.host.root / APP[1:]).glob("*/member.repair"))


@only_long
def test_writes_after_a_rebuild_was_killed_with_one_member_blocked_are_kept(site):
    site.compose(CLUSTER, *THREE)
    site.run("docker stop etcd2 && cp -a etcd2/member sound")
    site.damage("etcd1", "etcd2")
    kill_repair(site, "mkdir", "ffffffff")
    site.run("test -d etcd1/member/wal/f*.wal && rm -r etcd2/member && mv sound etcd2/member")
    site.run("docker start etcd2 etcd3")
    until(lambda: "OK" in site.run("docker exec etcd3 etcdctl put late kept || true").stdout, 90)

    site.pilot("repair --yes --rebuild")

    assert "kept" in site.run("docker exec etcd1 etcdctl get late").stdout


@only_long
def test_removed_containers_are_left_out_only_if_they_are_named(site):
    site.compose(CLUSTER, *THREE)
    site.run("docker rm -f etcd2 etcd3")
    assert "--lost etcd2" in site.pilot("repair --yes --rebuild", code=3).stderr
    said = site.pilot("repair --yes --lost etcd2 --lost etcd3", code=1).stdout
    assert "+       ETCD_INITIAL_CLUSTER: etcd1=http://etcd1:2380\n" in said, said
    assert len(list((site.host.root / APP[1:]).glob("etcd1/member.aside-*"))) == 1
    site.wait_for_keys("etcd1")


@only_long
def test_one_damaged_member_of_three_joins_anew_by_the_printed_steps(site):
    site.compose(CLUSTER, *THREE)
    site.damage("etcd2")
    finding = site.first_finding()
    edit_files(finding, site.host)
    for line in lines_of(finding):
        site.run(f"{line} --yes" if line.startswith("etcdpilot") else line)
    site.wait_for_keys(*THREE)
    assert "3 of 3" in site.pilot("status", over_ssh=True).stdout


@only_long
@pytest.mark.parametrize("moment", ["truncate log", "docker start"])
def test_one_damaged_member_of_three_rejoins_with_its_options_unchanged(site, moment):
    site.compose(CLUSTER, *THREE)
    site.damage("etcd2")
    processes = "docker inspect -f '{{.State.Pid}}' etcd1 etcd3"
    before = site.run(processes).stdout
    assert "empty WAL" in site.pilot("repair --dry-run", code=1).stdout
    kill_repair(site, *moment.split())

    site.pilot("repair --yes")

    assert "3 of 3" in site.pilot("status").stdout
    assert site.run(processes).stdout == before
    site.run("test -f etcd2/member.aside-*/snap/db")
    site.down_and_up(*THREE)


@only_long
def test_a_container_on_a_small_volume_is_removed_only_once_it_has_room_to_rejoin(site):
    site.run("mkdir etcd1; mount -t tmpfs -o size=220m,uid=1001,mode=700 tmpfs etcd1")
    try:
        site.compose(CLUSTER, *THREE)
        site.run("docker stop etcd1; cp -a --sparse=never etcd1/member etcd1/member.bak")
        site.damage("etcd1")
        members = site.run("docker exec etcd2 etcdctl member list").stdout
        refused = site.pilot("repair --yes", code=3).stderr
        assert site.run("docker exec etcd2 etcdctl member list").stdout == members
        site.run(next(x for x in refused.splitlines() if "backup prune" in x) + " --yes")
        site.pilot("repair --yes", code=None)  # the volume is still nearly full
        site.wait_for_keys(*THREE)
    finally:
        site.run("docker rm -f etcd1; umount etcd1")


@only_long
def test_a_backup_in_an_empty_member_of_three_needs_room_and_a_choice(site):
    site.compose(CLUSTER, *THREE)
    site.pilot("backup save saved.db")
    site.run("docker kill etcd1; docker rm -f etcd2 etcd3")
    site.run("mount -t tmpfs -o size=20m,uid=1001,mode=700 tmpfs etcd1")
    repair = "repair --data-dir etcd1 --backup saved.db --accept-data-loss --yes"
    try:
        assert "add 111 MiB" in site.pilot(repair, code=3).stderr
        site.run("mount -o remount,size=131m etcd1")
        assert "leaves out etcd2 and etcd3" in site.pilot(repair, code=3).stdout
        site.pilot(f"{repair} --rebuild")
        site.run("docker start etcd1")
        site.wait_for_keys("etcd1")
    finally:
        site.run("docker rm -f etcd1; umount etcd1")


@only_long
def test_without_containers_the_advice_is_to_bring_them_up(site):
    assert "containers up" in site.pilot("repair", code=2).stderr


@only_long
def test_podman(site):
    site.run("podman load -i /root/etcd.tar; mkdir etcd")
    site.run(f"podman run -d --name etcd --net host -v {APP}/etcd:/d {IMAGE} etcd --data-dir /d")
    try:
        site.fill("etcd", engine="podman")
        site.damage("etcd", engine="podman")
        until(lambda: "panic" in site.pilot("logs etcd").stdout)
        site.pilot("repair --yes")
        site.wait_for_keys("etcd", engine="podman")
    finally:
        site.run("podman rm -f etcd")


@only_long
def test_a_stopped_container_with_tls_and_a_named_volume_is_started_and_reached(site):
    site.run("mkdir tls")
    issue = (
        "openssl req -x509 -newkey rsa:2048 -nodes -days 400 -subj /CN=etcd -keyout key -out crt"
    )
    folder = site.host.root / APP[1:] / "tls"
    subprocess.run([*issue.split(), "-addext=subjectAltName=DNS:etcd"], cwd=folder, check=True)
    site.run(
        f"docker run -d --name etcd -v store:/d -v {APP}/tls:/t {IMAGE} etcd --data-dir /d/x "
        "--listen-client-urls https://0.0.0.0:2379 --advertise-client-urls https://etcd:2379 "
        "--cert-file /t/crt --key-file /t/key --trusted-ca-file /t/crt --client-cert-auth"
    )
    until(lambda: not site.pilot("kv put a kept --endpoints etcd:2379", code=None).returncode)
    site.run("docker stop etcd")
    site.pilot("repair --yes")
    assert "kept" in site.pilot("kv get a", over_ssh=True).stdout


@only_long
def test_an_adoption_says_that_a_wrapped_member_leaves_its_container(site, tmp_path):
    site.compose(CLOSED, "etcd")
    site.damage("etcd")
    site.run("docker rm -f etcd")
    script, unit = "/usr/local/bin/etcd", "/etc/systemd/system/etcd.service"
    site.run(
        f"printf '#!/bin/sh\\ndocker run --rm -v {APP}:{APP} {IMAGE} etcd $*' >{script}; chmod +x {script}"
    )
    site.run(f"printf '[Service]\\nExecStart={script} --data-dir {APP}/etcd' >{unit}")
    try:
        site.run("systemctl start --wait etcd; journalctl --sync")
        adopt = f"{ETCDPILOT} adopt root@{site.host.address} --etcd-dir {etcd_folder() / RELEASE}"
        both = f"cd {tmp_path}; exec 2>&1; {adopt} >cluster.yaml && {ETCDPILOT} recover data"
        said = site.lab.controller(["sh", "-c", both], check=False).stdout
    finally:
        site.run(f"rm {script} {unit}; systemctl daemon-reload")
    assert f"is started by the script {script}" in said, said
    assert "etcd runs outside it" in said, said


FLAGS = "--data-dir /d/x --listen-client-urls http://0.0.0.0:2379 --advertise-client-urls http://etcd:2379"
MOVED = "/var/lib/etcd-etcd/x:/d/x"


def compose_file(site, *lines, end=""):
    service = ("container_name: etcd", f"image: {IMAGE}", f"command: etcd {FLAGS}", *lines)
    text = "services:\n  etcd:\n" + "".join(f"    {each}\n" for each in service) + end
    site.run(f"printf %s {shlex.quote(text)} >docker-compose.yml")


def findings(site, **how):
    return json.loads(site.pilot("doctor -o json", code=None, **how).stdout)["findings"]


def recreations(site, **how):
    lines = (line for each in findings(site, **how) for line in lines_of(each))
    return {line for line in lines if " up -d " in line}


def test_data_on_no_volume_comes_first_and_survives_the_printed_move(site):
    compose_file(site)
    site.run("docker compose up -d")
    site.fill("etcd")

    first, *others = findings(site)

    assert first["rule"] == "DATA-022" and MOVED in first["remedy"]
    assert "up -d" not in json.dumps(others)
    edit_files(first, site.host)
    for line in lines_of(first):
        site.run(line)
    site.down_and_up("etcd")


@only_long
@pytest.mark.rotates("engine")
@pytest.mark.parametrize("engine", ["docker", "podman"])
@pytest.mark.parametrize("how", ["", "--rm", "-v /d", "--rm -v /d", "--tmpfs /d --user 1001"])
def test_the_printed_move_saves_the_data_of_a_container_without_compose(site, engine, how):
    site.run("podman load -i /root/etcd.tar")
    run = f"{engine} run -d --name etcd --net host {how} {{}} {IMAGE} etcd {FLAGS}"
    run = run.replace("//etcd:", "//127.0.0.1:").replace("--tmpfs /d", "--tmpfs /d:mode=777")
    try:
        site.run(run.format(""))
        site.fill("etcd", engine=engine)
        first = site.first_finding(over_ssh=True)
        assert first["rule"] == "DATA-022"
        site.pilot("repair --yes", code=1)
        for line in lines_of(first):
            site.run(line)
        site.run(f"{engine} rm -fv etcd", check=False)
        until(lambda: not site.run(f"{engine} ps -aq").stdout)
        site.run(run.format(f"-v {MOVED}"))
        site.wait_for_keys("etcd", engine=engine)
    finally:
        site.run("podman rm -af")


@only_long
def test_a_unit_that_creates_a_container_without_a_volume_is_not_restarted(site):
    unit = "/etc/systemd/system/etcd.service"
    run = f"/usr/bin/docker run --rm --name etcd --net host {IMAGE} /usr/local/bin/etcd"
    site.run(f"printf '[Service]\\nExecStart={run}' >{unit}")
    site.run("systemctl daemon-reload; systemctl start etcd")
    try:
        site.fill("etcd")
        first, *others = findings(site)
        assert first["rule"] == "DATA-022" and "systemctl" not in json.dumps(others)
    finally:
        site.run(f"systemctl stop etcd; rm {unit}; systemctl daemon-reload")


@only_long
@pytest.mark.parametrize("volume", ["${DATA:-./other}", "store"])
def test_compose_is_advised_only_with_the_variables_that_lead_to_the_data(site, volume):
    named = "volumes:\n  store:\n    name: ${STORE:-other}\n"
    compose_file(site, f"volumes: ['{volume}:/d']", end=named)
    variables = "DATA=./etcd STORE=kept"
    site.run(f"{variables} docker compose up -d")
    site.fill("etcd")
    assert not recreations(site)

    site.run(f"printf '%s\\n' {variables} >prod.env")
    site.run("docker compose down && docker compose --env-file prod.env up -d")
    site.wait_for_keys("etcd")
    (line,) = recreations(site, over_ssh=True)
    site.run(f"cd /; {line.replace(' up ', ' up --force-recreate ')}")
    site.wait_for_keys("etcd")


@only_long
def test_a_backup_reaches_a_volume_that_is_mounted_only_while_it_is_used(site):
    options = f"{{type: none, o: bind, device: {APP}/etcd}}"
    compose_file(
        site, "volumes: ['bound:/d']", end=f"volumes:\n  bound:\n    driver_opts: {options}"
    )
    site.run("mkdir etcd; docker compose up -d")
    site.fill("etcd")
    site.pilot("backup save saved.db")
    site.run("docker exec etcd etcdctl put /app/late value; docker stop etcd")
    assert "No damage" in json.dumps(findings(site))

    site.run("rm -r etcd/x/member")
    site.pilot("repair --backup saved.db --accept-data-loss --yes")

    site.wait_for_keys("etcd")


@only_long
def test_a_rebuild_fails_if_the_member_then_serves_other_data(site):
    site.compose(CLOSED, "etcd")
    site.damage("etcd")
    # Empties the directory before the start, as some start scripts do.
    wrapper = site.host.root / APP[1:] / "docker"
    wrapper.write_text(
        f'#!/bin/sh\n[ $1 != start ] || rm -r {APP}/etcd/member\n/usr/bin/docker "$@"'
    )
    wrapper.chmod(0o755)
    until(lambda: "panic" in site.pilot("logs etcd").stdout)

    done = site.run(f"PATH={APP}:$PATH etcdpilot repair --yes", check=False)

    assert done.returncode == 6 and "must show the cluster ID" in done.stderr


# Like Bitnami's with several members: it sets the data directory, and empties it after a failure.
RUN_SCRIPT = """#!/bin/sh
export ETCD_DATA_DIR=/bitnami/etcd/data
[ ! -e $ETCD_DATA_DIR/member/wal/f*.wal ] || /bin/rm -r $ETCD_DATA_DIR/member
exec etcd
"""


@only_long
@pytest.mark.parametrize("moment", ["truncate 64000000", "chown member.aside", "ln -fT"])
def test_a_killed_rebuild_outlasts_a_start_script_that_empties_the_data(site, moment):
    script = "/opt/bitnami/scripts/etcd/run.sh"
    site.run(
        f"printf %s {shlex.quote(RUN_SCRIPT)} >run.sh; chmod +x run.sh; install -d -o 1001 etcd"
    )
    mounts = f"-v /bin/sh:/bin/sh -v /bin/rm:/bin/rm -v {APP}/run.sh:{script} -v {APP}/etcd:/bitnami/etcd"
    variables = "-e ETCD_DATA_DIR=/ignored -e ETCD_ADVERTISE_CLIENT_URLS=http://127.0.0.1:2379"
    site.run(f"docker run -d --name etcd --net host -u 1001 {mounts} {variables} {IMAGE} {script}")
    site.fill("etcd")
    site.run("docker stop etcd; truncate -s 8192 etcd/data/member/snap/db; docker start etcd")
    kill_repair(site, *moment.split())
    site.run("docker start etcd")
    until(lambda: not site.run("ls etcd/data/member/wal/f*.wal", check=False).stdout)

    site.pilot("repair --yes --rebuild")

    site.wait_for_keys("etcd")


@only_long
def test_a_failing_health_check_and_a_changed_compose_file_are_errors(site):
    check = "    healthcheck:\n      test: [CMD, curl, localhost]\n      interval: 2s\n"
    site.compose(CLOSED + check, "etcd")
    until(lambda: "(unhealthy)" in site.run("docker ps").stdout, 60)
    first = site.first_finding()
    assert first["rule"] == "CONS-016" and "curl" in first["why"]
    site.pilot("status", code=1)
    edit_files(first, site.host)
    site.run(" && ".join(lines_of(first)))
    until(lambda: "(healthy)" in site.run("docker ps").stdout, 60)
    questions = json.loads(site.pilot("doctor -o json").stdout)["health"]["questions"]
    assert questions["clients"]["answer"] == questions["restart"]["answer"] == "yes"

    site.run("sed -i 's/4194304/8GB/; s,:/etcd$,:/other,' docker-compose.yml")
    questions = json.loads(site.pilot("doctor -o json", code=1).stdout)["health"]["questions"]
    assert questions["restart"]["rules"] == ["CLU-081", "DATA-023"]


@only_long
def test_a_container_that_fails_in_its_own_script_is_shown_although_it_is_no_member(site):
    site.run(f"docker run -d --name etcd --entrypoint etcdctl {IMAGE} bootstrap-it")
    site.run("docker wait etcd")
    said = site.pilot("doctor", code=2, over_ssh=True).stderr
    print(said)
    assert "container etcd has exited" in said and "bootstrap-it" in said
