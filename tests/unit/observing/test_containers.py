"""What the answer of an engine says about the members in its containers."""

import json
from copy import replace

import pytest
import yaml

from etcdpilot.diagnosing.managers.container_findings import moving, with_image
from etcdpilot.diagnosing.rules import diagnose
from etcdpilot.diagnosing.wording.option_edits import change_options, recreation
from etcdpilot.etcd.endpoints import Endpoint
from etcdpilot.hosts.foreign.foreign_member import ForeignMember
from etcdpilot.hosts.foreign.this_machine import LocalMachine
from etcdpilot.lint.compose_service import ServiceKey
from etcdpilot.lint.installed_files import MemberFiles
from etcdpilot.model.advice import Remedy
from etcdpilot.model.errors import HostFailed
from etcdpilot.model.findings import Finding
from etcdpilot.model.reports.starts import ListedFile
from etcdpilot.model.spec.certificates import Purpose
from etcdpilot.model.state.installed import FileRole, HostInspection, StartFile
from etcdpilot.observing.certificates.external_certificates import look_at_external_certificates
from etcdpilot.observing.installed.container_members import find_containers
from etcdpilot.observing.installed.host_views import with_container, with_inner_view
from etcdpilot.observing.installed.own_machine import members_at, one_of_each_cluster
from etcdpilot.observing.probes.served_certificates import port_at
from etcdpilot.observing.starts.container_endings import container_crash
from etcdpilot.observing.starts.log_endings import log_report
from etcdpilot.workflows.change.member_locations import locate_member
from etcdpilot.workflows.repair.foreign.container_repair import (
    ContainerVolume,
    volumes_of,
)
from tests.unit.doctor_evidence import NOW
from tests.unit.start_evidence import LINES, all_down, fatal, one_down, seen
from tests.unit.workflows.repair.runs import wait_for_unstarted

BITNAMI = ("/opt/bitnami/scripts/etcd/entrypoint.sh", "/opt/bitnami/scripts/etcd/run.sh")
PRIVATE = ("DATA=/d/x", "ETCD_ROOT_PASSWORD=secret")
NAMED = {"Type": "volume", "Name": "data", "Source": "/engine/data"}
PROJECT = {
    f"com.docker.compose.{name}": value
    for name, value in {
        "project": "app",
        "service": "etcd",
        "config-hash": "abc",
        "project.working_dir": "/app",
        "project.config_files": "/files/compose.yaml",
        "project.environment_file": "/a.env,/b.env",
    }.items()
}


def found(
    *words, mount="/d", labels=None, source=None, volume=None, env=PRIVATE, config="", **host
):
    """`config`: what Compose prints."""
    container = {
        "Name": "/store",
        "Path": words[0],
        "Args": words[1:],
        "Config": {"Env": list(env), "Labels": labels, "Image": "etcd:v1"},
        "State": {"Status": "restarting", "Pid": 0},
        "Mounts": [{"Destination": mount, "Source": "/volume", **(source or {})}],
        "HostConfig": {"NetworkMode": "bridge", **host},
        "NetworkSettings": {"Networks": {"bridge": {"IPAddress": ""}}},
    }
    volumes = [] if volume is None else [{"Name": "data", "Driver": "local", **volume}]
    said = f"docker\0{json.dumps([container])}\0docker\0{json.dumps(volumes)}\0"

    class Machine(LocalMachine):
        async def run(self, doing, *_, **__):
            return (config if "Compose" in doing else said).encode()

    return find_containers(Machine())


@pytest.mark.parametrize(
    "words",
    [
        ("/usr/local/bin/etcd", "-data-dir", "/d/x"),
        ("tini", "--", "etcd", "--data-dir=d/x/"),
        ("/bin/sh", "-c", 'echo starting\nexec etcd \\\n --data-dir "$DATA"'),
    ],
)
def test_the_data_is_found_on_the_host(words):
    assert [each.options for each in found(*words)] == [{"data-dir": "/volume/x"}]


@pytest.mark.parametrize("words", [BITNAMI, (BITNAMI[0], "etcd")])
def test_bitnamis_scripts_ignore_the_users_data_directory(words):
    (member,) = found(*words, mount="/bitnami/etcd", env=["ETCD_DATA_DIR=/bitnami/etcd/own"])
    assert member.data == "/volume/data"
    (member,) = found(*words, env=["ETCD_DATA_DIR=/d"])
    assert [each.path for each in member.engine.unkept] == ["/bitnami/etcd/data"]


@pytest.mark.parametrize("mount", ["/bitnami/etcd", "/bitnami/etcd/data"])
def test_a_rebuild_keeps_its_files_outside_the_directory_that_bitnamis_script_empties(mount):
    (data,) = volumes_of(found(*BITNAMI, mount=mount)).values()
    assert not data.aside("old").startswith(data.place.data + "/")


@pytest.mark.parametrize(
    ("volume", "subpath", "place"),
    [
        ({}, "", "/engine/data/x"),
        ({}, "sub", "/engine/data/sub/x"),
        ({"Options": {"type": "none", "o": "bind", "device": "/disk/"}}, "sub", "/disk/sub/x"),
        ({"Options": {"type": "nfs", "o": "addr=nas", "device": ":/etcd"}}, "", None),
        ({"Driver": "plugin"}, "", None),
        (None, "", None),
    ],
)
def test_the_source_of_a_volume_is_believed_only_if_its_data_stays_there(volume, subpath, place):
    mounts = [{"Target": "/d", "VolumeOptions": {"Subpath": subpath}}]
    members = found("etcd", "--data-dir=/d/x", source=NAMED, volume=volume, Mounts=mounts)
    assert (None if members[0].is_data_guessed else members[0].data) == place
    assert bool(volumes_of(members)) == bool(place) and not members[0].engine.unkept


@pytest.mark.parametrize("words", [("start.sh", "etcd"), ("etcd", "--config-file=/in/image")])
async def test_data_that_a_script_or_an_unread_file_may_place_is_not_judged(words):
    (member,) = found(*words, env=["ETCD_DATA_DIR=/d"], labels=PROJECT, config="etcd abc")
    engine = (await with_container(member)).engine
    assert member.is_data_guessed and not engine.unkept and not engine.is_reproduced


@pytest.mark.parametrize(
    ("config", "verb"),
    [("etcd abc\nname: data", "up"), ("etcd abd\nname: data", "config"), ("etcd abc", "config")],
)
async def test_compose_recreates_a_container_only_with_the_same_service_and_volume(config, verb):
    how = {"source": NAMED, "volume": {}, "labels": PROJECT, "config": config}
    engine = (await with_container(*found("etcd", "--data-dir=/d", **how))).engine
    (command,) = engine.with_changes.commands
    files = "--project-directory /app --env-file /a.env --env-file /b.env -f /files/compose.yaml"
    assert str(command).startswith(f"docker compose -p app {files} {verb}")
    assert str(engine.start) == "docker start store"


@pytest.mark.parametrize("line", LINES.values(), ids=LINES)
@pytest.mark.parametrize(
    ("how", "forbidden"),
    [
        ({"mount": "/other"}, {"up"}),
        ({"env": ["ETCD_WAL_DIR=/wal"]}, {"up"}),
        ({"source": NAMED | {"Name": "a" * 64}}, {"up"}),
        ({"mount": "/other", "AutoRemove": True}, {"up", "stop", "restart"}),
        ({"mount": "/other", "Tmpfs": {"/d": ""}}, {"up", "stop", "restart"}),
        ({"source": NAMED, "volume": {"Options": {"type": "tmpfs"}}}, {"up", "stop", "restart"}),
    ],
)
async def test_data_without_a_lasting_volume_comes_first_and_no_advice_deletes_it(
    line, how, forbidden
):
    (member,) = found("etcd", "--data-dir=/d", labels=PROJECT, config="etcd abc data", **how)
    member = await with_container(member)
    start = replace(seen(2, line), location=locate_member(member))

    first, *others = diagnose(all_down(start, installed=(member,)))

    assert first.rule == "DATA-022" and others[0].rule in first.why
    assert not forbidden & {w for x in others for c in Remedy(x.remedy).commands for w in c.words}


def test_a_volume_that_a_stop_deletes_is_copied_to_the_path_that_is_mounted_then():
    anonymous = NAMED | {"Name": "a" * 64}
    (member,) = found("etcd", "--data-dir=/d", AutoRemove=True, source=anonymous)
    fix = moving(member, replace(member.engine, is_up=True))
    words = fix.advice.commands[0].words
    assert f"{words[words.index('cp') + 3]}:/d" in str(fix)


def test_clients_proxies_and_pods_are_no_members():
    assert not found("ping", "etcd")
    assert not found("etcd", "grpc-proxy", "start")
    assert not found("etcd", labels={"io.kubernetes.pod.name": "etcd"})


def test_a_container_that_a_stop_would_remove_or_that_has_no_volume_is_not_rebuilt():
    assert volumes_of(found("etcd", "--data-dir=/d"))
    assert not volumes_of(found("etcd", "--data-dir=/d", AutoRemove=True))
    assert not volumes_of(found("etcd", "--data-dir=/data"))


def test_a_local_endpoint_stands_for_it_only_by_a_published_port():
    members = found("etcd", PortBindings={"2379/tcp": [{"HostPort": "12379"}]})
    assert members_at([Endpoint.parse("127.0.0.1:12379")], members) == members
    assert not members_at([Endpoint.parse("127.0.0.1:2379")], members)


def started_with(name, peers, project, network):
    """`peers`: a name and a port for each, such as "a1 b2"."""
    entries = ",".join(f"{each[0]}=http://10.0.0.1:238{each[1]}" for each in peers.split())
    labels = PROJECT | {"com.docker.compose.project": project}
    options = (f"--name={name}", f"--initial-cluster={entries}")
    (member,) = found("etcd", *options, labels=labels, NetworkMode=network)
    return member


@pytest.mark.parametrize("network", ["bridge", "host"])
@pytest.mark.parametrize(
    ("members", "clusters"),
    [
        pytest.param({"a": "a1 b2", "b": "a1 b2", "c": "a1 b2 c3"}, 1, id="added"),
        pytest.param({"a": "a1 b2 c3", "d": "a1 b2 d4"}, 1, id="replaced"),
        pytest.param({"a": "a4 b2 c3", "b": "a1 b5 c3"}, 1, id="each has a new address"),
        pytest.param({"a": "a1 b2", "c": "c3 d4", "b": "a1 b2 c3 d4"}, 1, id="linked by the last"),
        pytest.param({"a": "a1 b2", "c": "c3 d4"}, 2, id="nothing in common"),
        pytest.param({"a": "a1 x9", "c": "c3 x9"}, 2, id="neither names the other"),
        pytest.param({"a": "a1 b2", "b": "a3 b4 c5"}, 2, id="only the same names"),
    ],
)
def test_members_with_different_initial_clusters_can_be_one_cluster(members, clusters, network):
    containers = [started_with(name, peers, "app", network) for name, peers in members.items()]
    assert len(one_of_each_cluster(containers)) == clusters


def test_members_of_two_projects_are_not_linked_by_a_common_peer():
    one = started_with("a", "a1 b2", "app", "bridge")
    other = started_with("c", "a1 b2 c3", "copy", "bridge")
    assert len(one_of_each_cluster([one, other])) == 2


@pytest.mark.parametrize(
    "body",
    [
        "command: etcd --name n",
        "command:\n      - etcd\n      - --name=n",
        "environment:\n      - ETCD_NAME=n",
        "environment:\n      ETCD_NAME: n",
    ],
)
def test_an_option_is_added_only_to_its_own_service(body):
    own, other = (f"  {name}:\n    image: etcd\n    {body}\n" for name in "ab")
    file = StartFile("/compose.yaml", FileRole.COMPOSE, f"services:\n{own}{other}", "a")
    (changed,) = MemberFiles([file]).with_options({"snapshot-count": "777"}).files
    assert "777" in changed.text
    assert changed.text.endswith(other)


@pytest.mark.parametrize(
    ("written", "mounts"),
    [
        ("user: a", ["/new:/d"]),
        ("volumes: [./a:/data]", ["/new:/d", "./a:/data"]),
        ("volumes:\n    - /d:/other", ["/new:/d", "/d:/other"]),
        ("volumes:\n      - /d", ["/new:/d"]),
        ("volumes:\n      - '${A:-.}/a:/d:z'", ["/new:/d:z"]),
        ("volumes: &shared\n      - a:/b", ["a:/b"]),
        ("<<: {volumes: [a:/b]}", ["a:/b"]),
    ],
)
def test_a_mount_is_added_unless_other_services_would_get_it(written, mounts):
    text = f"services:\n  a:\n    image: etcd\n    {written}\n  b:\n    volumes: [/d]\n"
    file = StartFile("/compose.yaml", FileRole.COMPOSE, text, "a")
    (changed,) = ServiceKey([file], "volumes").with_mount("/new", "/d")
    services = yaml.safe_load(changed.text)["services"]
    assert (services["a"]["volumes"], services["b"]["volumes"]) == (mounts, ["/d"])


@pytest.mark.parametrize("others", [[], ["TZ=UTC"]])
def test_the_last_variable_takes_its_key_with_it(others):
    (member,) = found("etcd", "--data-dir=/d", env=["ETCD_NAME=a", *others])
    (edit,) = change_options(member, {"name": None}).facts.edits
    assert yaml.safe_load(edit.after)["services"]["etcd"].get("environment", []) == others


@pytest.mark.parametrize("how", [{}, {"env": PRIVATE}, {"CapAdd": ["SYS_NICE"]}, {"AutoRemove": 1}])
def test_docker_run_is_printed_only_if_it_drops_no_setting_and_shows_no_secret(how):
    (member,) = found("etcd", "--data-dir=/d", Binds=["/volume:/d"], **{"env": [], **how})
    command = recreation(member.engine, change_options(member, {"name": "a"}).facts.edits)
    end = "-v /volume:/d --entrypoint etcd etcd:v1 --data-dir=/d --name=a"
    assert command is None if how else str(command).endswith(end)


@pytest.mark.parametrize(
    ("state", "last_line", "sentence"),
    [
        ("2 5 false", "Error: no member", "exits with code 2 before etcd"),
        ("0 5 false", "Error: no member", "exits before etcd"),
        ("137 0 true", "", "out of memory"),
        ("128 0 false Bind for 0.0.0.0:2379 failed: port is already allocated", "", "port 2379"),
        ('127 0 false exec: "sh": executable file not found', "", "not found"),
        ("143 5 false", "stopping", None),
        ("0 5 false", "", None),
        ("2 0 false", "\tgo.etcd.io/etcd/server.go:12 +0x1", None),
    ],
)
def test_the_engine_tells_a_failed_start_from_a_stop(state, last_line, sentence):
    crash = container_crash(state, f'{{"level":"info","msg":"closed"}}\n{last_line}', None)
    assert crash is None if sentence is None else sentence in crash.sentence
    assert crash is None or crash.line == last_line


def test_a_member_without_a_name_is_called_like_its_container():
    (member,) = found("etcd", "--data-dir=/d")
    start = replace(seen(2, next(iter(LINES.values()))), location=locate_member(member))
    first, *others = diagnose(all_down(start, installed=(member,)))
    assert (first.where, first.subject) == ("default", "store")
    assert not any("default" in str(each.remedy) for each in others)


def machine_saying(answer):
    class Machine(LocalMachine):
        async def run(self, doing, script, *_, **__):
            return answer(script).encode()

    return Machine()


def test_no_member_is_stopped_for_a_move_while_a_voter_without_a_container_is_down():
    (member,) = found("etcd", "--name=m1", "--data-dir=/unkept")
    evidence = replace(one_down(seen(2), installed=(member,)), starts=())
    (finding,) = (each for each in diagnose(evidence) if each.rule == "DATA-022")
    assert [each.verb for each in Remedy(finding.remedy).commands] == ["doctor"]


@pytest.mark.parametrize(("tagged", "start"), [("0a1", "compose"), ("0b2", "tag 0a1 etcd:v1 &&")])
async def test_a_new_container_gets_the_same_image_although_its_tag_has_moved(tagged, start):
    member = await with_container(*found("etcd", "--data-dir=/d", labels=PROJECT, config="abc"))
    member = replace(member, machine=machine_saying(lambda _: f"tagged\0sha256:{tagged}\0"))
    member = await with_inner_view(member, replace(member.engine, image_id="0a1"), HostInspection())
    assert str(member.engine.with_changes.commands[0]).startswith(f"docker {start}")


@pytest.mark.parametrize(("flag", "data"), [("--rm", ["/disk/x"]), ("-d", [])])
def test_a_container_that_its_unit_has_removed_is_found(tmp_path, flag, data):
    unit = tmp_path / "store.service"
    run = (
        f"/bin/docker run --name store -v ${{DISK}}:/disk:z {flag} etcd:v1 etcd --data-dir /disk/x"
    )
    unit.write_text(f"[Service]\nEnvironment=DISK=/disk\nExecStart={run}\n")
    said = f"docker\0[]\0docker\0[]\0unit\0{unit}\0"
    members = find_containers(machine_saying(lambda script: said if "ps -aq" in script else ""))
    assert [each.data for each in members] == data
    assert all(str(each.engine.stop) == "systemctl stop store.service" for each in members)


def test_data_that_two_containers_share_is_named_and_not_changed():
    (member,) = found("etcd", "--name=m2", "--data-dir=/d")
    member = replace(member, data_on_host=("/volume", "/volume"))
    first, *_ = diagnose(all_down(installed=(member,)))
    assert "Another container" in first.what and not volumes_of([member])


def test_options_in_place_of_the_program_get_an_entrypoint():
    (member,) = found("-name", "m2", "-data-dir", "/d", env=())
    first, *_ = diagnose(all_down(installed=(member,)))
    assert str(first.remedy.commands[-1]).endswith(
        "--entrypoint etcd etcd:v1 -name m2 -data-dir /d"
    )


def test_a_program_that_the_image_lacks_is_no_missing_certificate():
    line = (
        "docker: Error response from daemon: unable to start container process: "
        'exec: "/bin/etcd": stat /bin/etcd: no such file or directory: unknown.'
    )
    ending = "etcd.service: Main process exited, code=exited, status=127/n/a"
    assert "has no program /bin/etcd" in log_report([line, ending]).crash.sentence


@pytest.mark.parametrize("line", ["+ etcdctl --user root:secret get a", "+ ROOT_PASSWORD=secret"])
def test_the_trace_of_a_script_is_quoted_without_its_password(line):
    assert container_crash("1 0 false", line, None).line == line.replace("secret", "…")


async def test_a_rejoin_ends_when_its_container_keeps_exiting():
    (member,) = found("etcd", "--data-dir=/d")
    member = replace(member, machine=machine_saying(lambda _: "0"))
    volume = ContainerVolume(volumes_of([member])["default"], ForeignMember(member))
    with pytest.raises(HostFailed, match="keeps exiting"):
        await wait_for_unstarted(volume)


def test_an_advertised_url_is_not_the_cause_of_another_crash():
    urls = (f"ETCD_{x}_CLIENT_URLS=http://0.0.0.0:2379" for x in ("LISTEN", "ADVERTISE"))
    (member,) = found("etcd", "--name=m2", "--data-dir=/d", env=urls)
    start = replace(seen(2, fatal("nobody knows this")), location=locate_member(member))
    assert diagnose(all_down(start, installed=(member,)))[0].rule == "CLU-038"


def test_a_url_with_a_published_port_is_no_mistake():
    urls = ("--listen-peer-urls=http://0.0.0.0:2380", "--initial-advertise-peer-urls=http://h:82")
    words = ("etcd", "--name=m2", "--data-dir=/d", "--initial-cluster=m2=http://h:82", *urls)
    (member,) = found(*words, env=(), PortBindings={"2380/tcp": [{"HostPort": "82"}]})
    start = replace(seen(2, fatal("nobody knows this")), location=locate_member(member))
    assert not [x for x in diagnose(all_down(start, installed=(member,))) if "peer-urls" in x.what]


def first_finding(member, error, **changes):
    start = replace(seen(2, fatal(error), **changes), location=locate_member(member))
    return diagnose(all_down(start, installed=(member,)))[0]


def test_a_container_that_listens_on_its_hosts_address_keeps_advertising_it():
    url = "http://10.0.0.12:2379"
    urls = (f"--listen-client-urls={url},http://127.0.0.1:2379", f"--advertise-client-urls={url}")
    (member,) = found("etcd", "--name=m2", "--data-dir=/d", *urls, env=())
    error = "listen tcp 10.0.0.12:2379: bind: cannot assign requested address"
    command = str(first_finding(member, error).remedy.commands[-1])
    assert command.endswith(f"--listen-client-urls=http://0.0.0.0:2379 {urls[1]}")


@pytest.mark.parametrize("env", [(), ("TZ=UTC",)])
def test_a_container_without_any_option_gets_its_first_as_a_variable(env):
    (member,) = found("etcd", mount="/default.etcd", env=env)
    (command,) = diagnose(all_down(installed=(member,)))[0].remedy.commands
    assert "-e ETCD_LISTEN_CLIENT_URLS=http://0.0.0.0:2379" in str(command)


@pytest.mark.parametrize("error", ["KeyFile and CertFile are not presented", "nobody knows this"])
def test_a_variable_without_a_value_is_a_cause_only_if_etcd_misses_it(error):
    env = ("ETCD_PEER_AUTO_TLS", "ETCD_LISTEN_PEER_URLS=https://0.0.0.0:2380")
    (member,) = found("etcd", "--name=m2", "--data-dir=/d", env=env)
    is_named = "ETCD_PEER_AUTO_TLS=true" in str(first_finding(member, error).remedy)
    assert is_named == ("KeyFile" in error)


def test_only_the_mounted_files_that_its_user_cannot_read_are_changed():
    files = ("--cert-file=/d/tls/crt", "--key-file=/d/tls/key")
    (member,) = found("etcd", "--name=m2", "--data-dir=/d/x", *files, env=())
    modes = {"tls": 0o40700, "tls/crt": 0o100644, "tls/key": 0o100600, "x": 0o40700}
    used = tuple(ListedFile(f"/volume/{x}", 1, 0, "root", mode, 0.0) for x, mode in modes.items())
    error = "open /d/tls/crt: permission denied"
    first = first_finding(replace(member, user="1001"), error, used_files=used)
    assert list(map(str, first.remedy.commands)) == [
        "chmod a+x /volume/tls",
        "chown 1001 /volume/tls/key",
        "chmod u+r /volume/tls/key",
        "docker start store",
    ]


@pytest.mark.parametrize(("more", "count"), [((), 0), (("--peer-cert-file=/d/crt",), 1)])
async def test_peer_certificates_that_nobody_verifies_are_not_judged(more, count):
    members = found("etcd", "--peer-auto-tls", *more)
    ports = tuple(port_at("m2", Purpose.PEER, ["https://127.0.0.1:1"]))
    report = await look_at_external_certificates("c1", ports, None, NOW, members)
    assert len([each for each in report.unseen if "peer port" in str(each)]) == count


async def test_a_flawed_release_gets_a_diff_of_the_image_but_no_edit():
    (member,) = found("etcd", "--data-dir=/d", labels=PROJECT, config="etcd abc data", source=NAMED)
    file = StartFile(
        "/p/compose.yml", FileRole.COMPOSE, "services:\n  etcd:\n    image: etcd:v3.5.16\n", "etcd"
    )
    engine = replace(member.engine, image="etcd:v3.5.16")
    finding = Finding.warning("VER-001", member.name, "It has bugs.", "", "Upgrade.")

    remedy = with_image(finding, replace(member, files=(file,)), engine).remedy

    assert "+     image: etcd:v3." in str(remedy) and not remedy.edits
