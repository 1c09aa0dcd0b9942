"""Finding the etcd of kubeadm, k3s, RKE2 and k0s in their files, on this machine and with the
script for hosts, and the advice for each."""

import asyncio
import shlex
import subprocess
from pathlib import Path

import pytest
import trustme
from click.testing import CliRunner

import etcdpilot
from etcdpilot.cli.main import main
from etcdpilot.console.selecting.instead import instead_of
from etcdpilot.hosts.connection.ssh_login import SshLogin
from etcdpilot.hosts.foreign.remote_machine import RemoteMachine
from etcdpilot.hosts.foreign.this_machine import LocalMachine
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.selection import TAKE_ENDPOINTS, Selection
from etcdpilot.model.spec.embedded_etcd import K0s, K3s, Rke2, manager_shown_by
from etcdpilot.model.spec.managers import PLAIN, Kubeadm
from etcdpilot.observing.installed.installations import MENTIONS, find_etcds
from etcdpilot.observing.installed.own_machine import client_url, endpoints_of
from etcdpilot.observing.installed.routes import distinct_url, routes_to
from etcdpilot.workflows.context.over_ssh import machines_of
from tests.unit.observing.fake_machine import FakeMachine
from tests.unit.observing.kubeadm_node import KUBEADM
from tests.unit.observing.sample_services import RANCHER, service
from tests.unit.project.command_parser import problem

MANAGERS = (Kubeadm(), K3s(), Rke2(), K0s())


class ScriptBelow(RemoteMachine):
    """Runs the script for hosts here, with all paths below `root`."""

    def __init__(self, root):
        super().__init__(SshLogin("node"), None, MENTIONS.pattern)
        self.root, self.scripts = str(root), 0

    def _require(self, paths):
        asyncio.run(self.fetch(paths))

    def ask(self, doing, script, *paths):
        words = ["sh", "-c", script, "sh", *(self.root + each for each in paths)]
        return subprocess.run(words, capture_output=True, check=True, timeout=60).stdout

    async def _script(self, doing, script, mark, pattern, *paths):
        for top in (" /etc/", " /usr/", " /lib/", " /proc/"):
            script = script.replace(top, f" {self.root}{top[1:]}")
        words = ["sh", "-c", script, "sh", mark, pattern, *(self.root + each for each in paths)]
        printed = subprocess.run(words, capture_output=True, check=True, timeout=60).stdout
        self.scripts += 1
        return printed.replace((mark + self.root).encode(), mark.encode())


@pytest.fixture(params=[lambda root: LocalMachine(str(root)), ScriptBelow], ids=["here", "host"])
def found_in(request, tmp_path):
    def find(files):
        for path, content in files.items():
            file = Path(f"{tmp_path}{path}")
            file.parent.mkdir(parents=True, exist_ok=True)
            file.write_bytes(content if isinstance(content, bytes) else content.encode())
        return find_etcds(request.param(tmp_path))

    return find


def certificate(name, *hosts):
    return trustme.CA().issue_cert(*hosts, common_name=name).cert_chain_pems[0].bytes()


def test_a_unit_is_read_with_its_drop_ins_and_files_as_editors_save_them(found_in):
    (etcd,) = found_in(
        {
            "/usr/lib/systemd/system/kv.service": service("/usr/bin/true") + "User=kv\n",
            "/etc/systemd/system/kv.service.d/a b.conf": service("/opt/etcd --data-dir data")
            + "EnvironmentFile=-/etc/default/%p\nWorkingDirectory=/srv\nStandardOutput=append:/log\n",
            "/etc/default/kv": "\ufeff# etcd\r\nETCD_NAME=one\r\nETCD_LISTEN_CLIENT_URLS=http://0.0.0.0:4001\r\n",
        }
    )
    assert (etcd.name, etcd.data, etcd.user, etcd.log.file) == ("one", "/srv/data", "kv", "/log")
    assert (client_url(etcd), str(etcd.manager.start)) == (
        "http://127.0.0.1:4001",
        "systemctl start kv",
    )


@pytest.mark.parametrize("comment", ["# --data-dir=/old \\", " ; it's old"])
def test_a_comment_in_a_command_neither_sets_nor_hides_a_flag(found_in, comment):
    unit = service(f"/bin/etcd --data-dir=/new \\\n{comment}\n --name=one")
    (etcd,) = found_in({"/etc/systemd/system/etcd.service": unit})
    assert etcd.options == {"data-dir": "/new", "name": "one"}


@pytest.mark.parametrize(("systemd", "name"), [("252", "one"), ("255.4-1", "two")])
def test_only_old_systemd_continues_a_comment_in_an_environment_file(found_in, systemd, name):
    files = {
        "/etc/systemd/system/etcd.service": service("/bin/etcd") + "EnvironmentFile=/etc/*.env",
        "/etc/a.env": "ETCD_NAME=one\n# old \\\nETCD_NAME=two\n",
        f"/usr/lib64/systemd/libsystemd-shared-{systemd}.so": "",
    }
    assert found_in(files)[0].name == name


def test_a_host_with_only_etcd_has_no_node_to_delete():
    assert "delete node" in str(Kubeadm().after_removal("n2"))
    assert "delete node" not in str(Kubeadm(is_stacked=False).after_removal("n2"))


def test_hosts_behind_one_address_are_told_apart_by_their_ports():
    logins = [SshLogin("gate", port=2201), SshLogin("gate", port=2202), SshLogin("node")]
    assert [each.name for each in machines_of(logins, None)] == ["gate:2201", "gate:2202", "node"]


def test_a_unit_with_two_names_is_one_member_and_a_masked_one_is_none(found_in, tmp_path):
    (tmp_path / "etc/systemd/system").mkdir(parents=True)
    (tmp_path / "etc/systemd/system/old.service").symlink_to("/dev/null")
    units = {"etcd": "", "etcd2": "", "old": " --name old"}
    files = {
        f"/lib/systemd/system/{x}.service": service(f"/bin/etcd{more}") for x, more in units.items()
    }
    assert [each.where for each in found_in(files)] == ["etcd.service"]


def test_the_data_of_a_pod_is_where_its_volume_is(found_in):
    mounted = (
        "    - --data-dir=/var/lib/etcd\n    volumeMounts: [{name: data, mountPath: /var/lib/etcd}]\n"
        "  volumes: [{name: data, hostPath: {path: /var/lib/restored}}]\n"
    )
    (etcd,) = found_in({"/etc/kubernetes/manifests/etcd.yaml": KUBEADM + mounted})
    assert (etcd.data, etcd.manager, etcd.obstacle) == ("/var/lib/restored", Kubeadm(), "")


@pytest.mark.parametrize(
    "place", ["/etc/kubernetes/etcd.yaml", "/etc/kubernetes/manifests.off/etcd.yaml"]
)
def test_a_manifest_that_was_moved_away_is_moved_back(found_in, place):
    peer = {"/etc/kubernetes/pki/etcd/peer.crt": certificate("n1", "10.0.0.5")}
    (etcd,) = found_in(peer | {place: KUBEADM})
    assert place in etcd.obstacle
    assert str(etcd.manager.start).startswith(f"mv {place} /etc/kubernetes/manifests/etcd.yaml")


def test_a_manifest_that_every_user_could_write_is_not_read(found_in):
    peer = certificate("n1", "127.0.0.1", "10.0.0.9")
    (etcd,) = found_in({"/etc/kubernetes/pki/etcd/peer.crt": peer, "/tmp/etcd.yaml": KUBEADM})
    assert (etcd.name, client_url(etcd)) == ("n1", "https://10.0.0.9:2379")
    assert etcd.manager.start.placeholders == ("MOVED-MANIFEST",)


def test_a_node_whose_etcd_was_migrated_has_none(found_in):
    peer = {"/etc/kubernetes/pki/etcd/peer.crt": certificate("n1", "10.0.0.5")}
    assert found_in(peer | {"/etc/kubernetes/etcd.yaml.before-etcdpilot": KUBEADM}) == ()


def test_members_are_added_by_hand_where_the_kubelet_runs_only_etcd(found_in):
    only = "/etc/systemd/system/kubelet.service.d/20-etcd-service-manager.conf"
    (etcd,) = found_in({"/etc/kubernetes/manifests/etcd.yaml": KUBEADM, only: "[Service]\n"})
    assert etcd.manager.steps_for(Command("member add NAME HOST")) is None


def test_k3s_is_found_below_the_data_directory_of_its_unit(found_in):
    command = "/usr/local/bin/k3s \\\n    server \\\n\t'--cluster-init' \\\n\t'--data-dir' \\\n\t'/k' \\\n"
    (etcd,) = found_in(
        {"/etc/systemd/system/k3s-a.service": service(command), "/k/server/db/etcd/config": RANCHER}
    )
    assert (etcd.manager, etcd.log.unit) == (K3s("k3s-a", "/k"), "k3s-a.service")
    route = routes_to([etcd])["10.0.0.5", 2379]
    assert (route.grpc, route.http) == (("10.0.0.5", 2379), ("127.0.0.1", 2382))


def test_k3s_with_sqlite_has_no_etcd(found_in):
    unit = {"/etc/systemd/system/k3s.service": service("/usr/local/bin/k3s server")}
    assert found_in(unit | {"/var/lib/rancher/k3s/server/db/state.db": ""}) == ()


@pytest.mark.parametrize(("flags", "hidden"), [("", []), (" --cluster-init", [True])])
def test_a_user_who_cannot_read_the_data_of_k3s_is_told_of_an_etcd_only_if_it_has_one(
    tmp_path, flags, hidden
):
    class AsUser(LocalMachine):
        def read(self, path):
            if path.startswith("/var/lib/rancher/k3s"):
                raise PermissionError
            return super().read(path)

    unit = tmp_path / "etc/systemd/system/k3s.service"
    unit.parent.mkdir(parents=True)
    unit.write_text(service(f"/usr/local/bin/k3s server{flags}"))
    assert [each.is_hidden for each in find_etcds(AsUser(str(tmp_path)))] == hidden


def test_rke2_is_found_below_the_data_directory_of_its_last_configuration_file(found_in):
    (etcd,) = found_in(
        {
            "/etc/rancher/rke2/config.yaml": "data-dir: /first\n",
            "/etc/rancher/rke2/config.yaml.d/50-rancher.yaml": 'data-dir: "/second"\r\n',
            "/second/server/db/etcd/config": RANCHER,
        }
    )
    assert etcd.manager.server == Rke2(data="/second") and etcd.log.pods


def test_k0s_is_asked_on_its_loopback_address_and_known_by_its_peer_address(found_in):
    (etcd,) = found_in(
        {
            "/etc/systemd/system/k0scontroller.service": service(
                '/bin/k0s controller "--data-dir=/k"'
            ),
            "/etc/k0s/k0s.yaml": "spec: {storage: {etcd: {extraArgs: {name: one}}}}",
            "/k/pki/etcd/peer.crt": certificate("10.0.0.5", "10.0.0.5"),
        }
    )
    assert (etcd.name, etcd.data, etcd.manager) == ("one", "/k/etcd", K0s(data="/k"))
    assert distinct_url(etcd, [etcd]) == "https://10.0.0.5:2379"
    assert routes_to([etcd])["10.0.0.5", 2379].grpc == ("127.0.0.1", 2379)


@pytest.mark.parametrize(
    "path", ["/etc/kubernetes/manifests/etcd.yaml", "/var/lib/rancher/k3s/server/db/etcd/config"]
)
@pytest.mark.parametrize("content", [b"\xff\0\1", "spec: [", "spec: 1", "[1]"])
def test_a_file_that_describes_no_etcd_is_passed_over(found_in, path, content):
    assert found_in({path: content}) == ()


def test_the_unit_of_k0s_is_no_plain_member_although_its_script_starts_etcd(found_in):
    (etcd,) = found_in(
        {
            "/etc/systemd/system/k0s-etcd.service": service("/bin/k0s controller"),
            "/bin/k0s": "#!/bin/sh\nexec /bin/etcd --data-dir /var/lib/k0s/etcd\n",
            "/var/lib/k0s/pki/etcd/peer.crt": certificate("10.0.0.5", "10.0.0.5"),
        }
    )
    assert etcd.manager == K0s("k0s-etcd")


def test_a_member_with_a_mistake_in_its_urls_is_still_found(found_in):
    flags = "--listen-client-urls http://a:2379x --listen-peer-urls unix://b --initial-cluster a=http://["
    (etcd,) = found_in({"/etc/systemd/system/etcd.service": service(f"/bin/etcd {flags}")})
    assert endpoints_of(etcd) == ("http://localhost:2379",) and len(routes_to([etcd])) == 1


def test_a_host_with_the_usual_paths_is_read_with_one_script(tmp_path):
    manifest = tmp_path / "etc/kubernetes/manifests/etcd.yaml"
    manifest.parent.mkdir(parents=True)
    manifest.write_text(KUBEADM)
    host = ScriptBelow(tmp_path)
    assert len(find_etcds(host)) == host.scripts == 1


def test_the_command_line_of_a_member_shows_its_manager():
    paths = {"cert-file": "/etc/kubernetes/pki/etcd/server.crt"}
    assert manager_shown_by(paths) is None
    assert manager_shown_by(paths | {"listen-metrics-urls": "http://127.0.0.1:2381"}) == Kubeadm()


@pytest.mark.parametrize("manager", MANAGERS, ids=lambda each: each.name)
def test_no_learner_is_advised_where_members_join_through_their_manager(manager):
    for command in (Command("member replace n3"), Command("member add NAME HOST")):
        verbs = {each.verb for each in manager.way_to(command).commands}
        assert verbs <= {"", "backup save", "member remove"}
        assert PLAIN.way_to(command) == Remedy(command)


@pytest.mark.parametrize("manager", MANAGERS, ids=lambda each: each.name)
@pytest.mark.parametrize(
    "verb", ["restart", "upgrade", "restore", "recover quorum", "pki renew", "backup schedule"]
)
def test_a_command_that_needs_a_cluster_file_is_replaced_by_steps_that_need_none(manager, verb):
    steps = instead_of(verb, manager, has_file=False)
    lines = [each.line(Selection(hosts="a")) for each in steps.commands]
    assert steps and not [
        x for x in lines if " -f " in x or x.endswith(("start etcd", "stop etcd"))
    ]


@pytest.mark.parametrize(
    "words",
    [
        *sorted(
            TAKE_ENDPOINTS
            - {"kv", "member", "monitor", "env", "dashboard", "check perf", "logs", "backup diff"}
        ),
        "logs a",
        "backup diff a",
        *("kv get a", "member remove a", "member replace a", "member update a b", "member add a b"),
    ],
)
def test_a_suggested_command_keeps_the_hosts(words):
    words = words.replace(
        "recover data", "recover data a:/kept --out b"
    )  # of a cluster, it needs -f
    line = Command.recorded(words).line(Selection(hosts="admin@a,b:2222", identity=__file__))
    assert f" admin@a,b:2222 --identity {__file__}" in line
    assert not problem(shlex.split(line)[1:])


def test_a_suggested_command_that_takes_no_host_does_not_select_another_cluster():
    assert Command("restart").line(Selection(hosts="a")) == "etcdpilot restart -f FILE"
    assert Command("env").line(Selection(hosts="a")) == "etcdpilot env --endpoints URL"


@pytest.mark.parametrize(
    "words", [["--host", ""], ["--accept-new-host-keys"], ["a", "--host", "b"]]
)
def test_options_for_ssh_need_a_host(words):
    assert CliRunner().invoke(main, ["doctor", *words]).exit_code == 2


def test_only_one_module_opens_connections_to_etcd():
    """Another one would connect from this machine, also with --host."""
    package = Path(etcdpilot.__file__).parent
    files = [*(package / "etcd").rglob("*.py"), *(package / "observing").glob("*.py")]
    direct = [each.name for each in files if "asyncio.open_connection(" in each.read_text()]
    assert direct == ["dialer.py"]


def test_the_steps_of_kubeadm_put_a_moved_manifest_back_from_where_it_is():
    moved = Kubeadm(parked="/root/etcd.yaml")
    back = "mv /root/etcd.yaml /etc/kubernetes/manifests/etcd.yaml"
    assert [str(each) for each in moved.restart.commands] == [back]


def test_the_repairs_of_kubeadm_begin_with_adopt_once():
    advice = Kubeadm().way_to(Command("recover quorum"))
    assert [each.verb for each in advice.commands] == ["adopt", "recover quorum"]


def test_kubeadm_is_restored_on_its_hosts_without_adopt():
    assert [str(each) for each in Kubeadm().restoring.commands] == [
        "etcdpilot restore FILE --host HOST…"
    ]


def test_an_alias_is_the_same_unit(found_in, tmp_path):
    unit = "/lib/systemd/system/etcd.service"
    alias = tmp_path / "etc/systemd/system/etcd2.service"
    alias.parent.mkdir(parents=True)
    alias.symlink_to(f"{tmp_path}{unit}")
    text = "[Service]\nEnvironmentFile=-/etc/default/%p\nExecStart=/usr/bin/etcd\n"
    (etcd,) = found_in({unit: text, "/etc/default/etcd": "ETCD_NAME=a\n"})
    assert (etcd.where, etcd.name) == ("etcd.service", "a")


@pytest.mark.parametrize("command", ["/bin/etcd", '/bin/bash -c "GOMAXPROCS=$(nproc) /bin/etcd"'])
def test_a_running_member_costs_no_further_round_trip(tmp_path, command):
    machine = FakeMachine(tmp_path)
    machine.unit("etcd", command)
    machine.start(["/bin/etcd"], unit="etcd.service", data="/d", variables={"TOKEN": "hush"})
    host = ScriptBelow(tmp_path)
    (etcd,) = find_etcds(host)
    assert (etcd.process.data, host.scripts) == ("/d", 1)
    assert b"hush" not in host.read("/proc/70/environ")
