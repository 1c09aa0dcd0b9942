"""Changing the endpoints and certificates in the settings files of programs that use etcd."""

from __future__ import annotations

import subprocess
from copy import replace
from pathlib import Path

import pytest
import yaml

from etcdpilot.model.spec.consumers import ConsumerSpec, Program
from etcdpilot.model.spec.logins import HostKeys, Ssh
from etcdpilot.rendering.consumer_commands import check_command
from etcdpilot.rendering.consumer_connections import ConsumerAccess, consumer_lines
from etcdpilot.rendering.consumer_settings import from_template, read_settings, with_settings

NEW = ("https://10.0.1.11:2379", "https://10.0.1.12:2379", "https://10.0.1.13:2379")
ACCESS = ConsumerAccess(NEW, "/pki/ca.crt", "/pki/etcd.crt", "/pki/etcd.key")

KUBEADM = """\
apiVersion: v1
kind: Pod
spec:
  containers:
  - command:
    - kube-apiserver
    - --enable-admission-plugins=NodeRestriction
    - --etcd-cafile=/etc/kubernetes/pki/etcd/ca.crt
    - --etcd-certfile=/etc/kubernetes/pki/apiserver-etcd-client.crt
    - --etcd-keyfile=/etc/kubernetes/pki/apiserver-etcd-client.key
    - --etcd-servers=https://127.0.0.1:2379
    - --secure-port=6443
"""

UNIT = """\
[Service]
# --etcd-servers=http://old:2379
ExecStart=/usr/local/bin/kube-apiserver \\
  --allow-privileged=true \\
  --etcd-servers=http://10.0.1.10:2379
Restart=on-failure
"""

PATRONI = """\
scope: main
name: pg1

restapi:
  listen: 0.0.0.0:8008   # for HAProxy

etcd3:
  # the three machines of the second rack
  hosts:
    - 10.0.1.10:2379
    - 10.0.1.11:2379
  username: patroni
bootstrap:
  dcs: {ttl: 30}
"""

COREFILE = """\
example.org {
    etcd {
        path /skydns
        endpoint http://localhost:2379
        fallthrough
    }
    log
}
. {
    forward . 8.8.8.8
}
"""

APISIX = """\
apisix:
  node_listen: 9080
deployment:
  role: traditional
  etcd:
    host:                           # several
      - "http://127.0.0.1:2379"
    prefix: /apisix
    timeout: 30
"""

FILES = [
    (Program.KUBE_APISERVER, KUBEADM),
    (Program.KUBE_APISERVER, UNIT),
    (Program.PATRONI, PATRONI),
    (Program.PATRONI, "scope: main\n"),
    (Program.PATRONI, "etcd3: {host: '10.0.1.10:2379'}\n"),
    (Program.PATRONI, "etcd3:\n  hosts: 10.0.1.10:2379,10.0.1.11:2379\n"),
    (Program.PATRONI, "etcd3: {hosts: [10.0.1.10:2379, 10.0.1.11:2379]}\n"),
    (Program.PATRONI, "etcd3:\n  url: http://10.0.1.10:2379\nscope: main\n"),
    (Program.PATRONI, "\ufeffscope: main\r\netcd3:\r\n  hosts: [10.0.1.10]\r\n"),
    (Program.KUBE_APISERVER, '{"command": [\n  "--etcd-servers=http://a:2379"\n]}'),
    (Program.COREDNS, COREFILE),
    (Program.COREDNS, COREFILE.replace("etcd {", "etcd {  # names").replace("\n", "\r\n")),
    (Program.APISIX, APISIX),
    (Program.FLANNEL, "ExecStart=/opt/flanneld -etcd-endpoints=http://a:2379 -iface=eth0\n"),
    (Program.FLANNEL, 'FLANNELD_ETCD_ENDPOINTS="http://a:2379"\nFLANNELD_IFACE=eth0\n'),
]


@pytest.mark.parametrize(("program", "text"), FILES)
def test_a_program_gets_all_members_and_its_certificate(program: Program, text: str):
    after = with_settings(program, text, ACCESS)
    found = read_settings(program, after)
    assert found is not None and (found.urls, found.paths) == (ACCESS.urls, ACCESS.paths)
    assert with_settings(program, after, ACCESS) == after


@pytest.mark.parametrize(("program", "text"), FILES)
def test_other_settings_and_comments_are_kept(program: Program, text: str):
    after = with_settings(program, text, ACCESS).splitlines()
    ours = ("etcd", "endpoint", "2379", "tls", "host", "-----")
    for line in text.splitlines():
        assert line in after or any(word in line.lower() for word in ours), line


def test_endpoints_in_another_order_are_not_changed():
    text = with_settings(Program.PATRONI, PATRONI, ACCESS)
    turned = ConsumerAccess(NEW[::-1], *ACCESS.paths)
    assert with_settings(Program.PATRONI, text, turned) == text


def test_patroni_keeps_its_user_and_the_comment_in_the_same_section():
    after = with_settings(Program.PATRONI, PATRONI, ACCESS)
    section = yaml.safe_load(after)["etcd3"]
    assert section["username"] == "patroni" and section["protocol"] == "https"
    assert "  # the three machines of the second rack\n" in after


@pytest.mark.parametrize(
    "old",
    [
        "url: http://pg:secret@10.0.1.10:2379",
        "proxy: http://pg:secret@localhost:23790",
        "srv: example.org, srv_suffix: a, username: pg, password: secret",
        "host: 10.0.1.10, port: 4001, username: pg, password: secret",
        f"discovery_srv: example.org, hosts: '{','.join(url[8:] for url in NEW)}', protocol: https, "
        "username: pg, password: secret",
    ],
)
def test_patroni_keeps_no_setting_that_would_win_over_its_hosts(old: str):
    after = with_settings(Program.PATRONI, f"etcd3: {{{old}}}\n", ConsumerAccess(NEW))
    section = yaml.safe_load(after)["etcd3"]
    assert set(section) == {"hosts", "protocol", "username", "password"}
    assert read_settings(Program.PATRONI, after) == ConsumerAccess(
        NEW, user="pg", password="secret"
    )


def test_a_setting_of_patroni_that_comes_from_an_alias_is_not_left_in_force():
    text = "base: &base {url: 'http://a:2379'}\netcd3:\n  <<: *base\n  username: pg\n"
    with pytest.raises(ValueError, match="url cannot be removed"):
        with_settings(Program.PATRONI, text, ACCESS)


@pytest.mark.parametrize(
    "text",
    [
        "command:\n- kube-apiserver\n- --etcd-servers=http://a:2379\n",
        "command:\r\n  - kube-apiserver\r\n  - '--etcd-servers=http://a:2379'",
        '{"command": ["kube-apiserver", "--etcd-servers=http://a:2379"]}',
        '{"command": [\n "kube-apiserver",\n "--etcd-servers=http://a:2379"\n]}',
    ],
)
def test_each_option_in_a_manifest_is_an_item_of_its_own(text: str):
    _, *options = yaml.safe_load(with_settings(Program.KUBE_APISERVER, text, ACCESS))["command"]
    assert sorted(options) == sorted(consumer_lines(Program.KUBE_APISERVER, ACCESS))


def test_flannel_gets_variables_that_it_reads_and_those_of_its_unit_stay_right():
    text = 'FLANNEL_ETCD_ENDPOINTS="http://a:2379"\nFLANNEL_ETCD_CAFILE="/old.crt"\n'
    assert set(with_settings(Program.FLANNEL, text, ACCESS).splitlines()) == {
        f'FLANNEL_ETCD_ENDPOINTS="{",".join(NEW)}"',
        'FLANNEL_ETCD_CAFILE="/pki/ca.crt"',
        'FLANNELD_ETCD_CAFILE="/pki/ca.crt"',
        'FLANNELD_ETCD_CERTFILE="/pki/etcd.crt"',
        'FLANNELD_ETCD_KEYFILE="/pki/etcd.key"',
    }


def test_a_changed_option_keeps_the_continued_command_line_intact():
    lines = with_settings(Program.KUBE_APISERVER, UNIT, ACCESS).splitlines()
    start = lines.index("ExecStart=/usr/local/bin/kube-apiserver \\")
    end = lines.index("Restart=on-failure")
    assert [line.endswith("\\") for line in lines[start:end]] == [True] * 5 + [False]
    assert lines[1] == "# --etcd-servers=http://old:2379"


def test_settings_without_a_place_for_endpoints_are_refused():
    for program in (Program.KUBE_APISERVER, Program.COREDNS):
        with pytest.raises(ValueError):
            with_settings(program, "something else\n", ACCESS)
    with pytest.raises(ValueError, match="not valid YAML"):
        with_settings(Program.PATRONI, "a: [", ACCESS)


def test_any_program_can_be_configured_with_a_template():
    template = (
        "ETCD={{.Servers}}\n{{range .Endpoints}}{{.}} {{end}}{{.CA}} {{.Certificate}} {{.Key}}"
    )
    assert from_template("t", template, ACCESS).startswith(f"ETCD={','.join(NEW)}\n{NEW[0]} ")
    with pytest.raises(ValueError):
        from_template("t", "{{.Servers", ACCESS)


def patroni(check: str = "") -> ConsumerSpec:
    ssh = Ssh("", 22, "", HostKeys.STRICT, "")
    return ConsumerSpec(
        "patroni", Program.PATRONI, "", ssh, "patroni", "/p.yml", "", "/tls", check=check
    )


def test_patroni_is_checked_at_its_configured_address():
    command = check_command(patroni(), PATRONI)
    assert '"address": "127.0.0.1:8008"' in command
    assert check_command(patroni(check="true"), PATRONI) == "true"


def test_patroni_is_checked_at_its_usual_address_if_its_settings_are_not_valid_yaml():
    assert "127.0.0.1:8008" in check_command(patroni(), "restapi: {")


def test_text_in_the_settings_of_patroni_is_not_run_as_a_command(tmp_path: Path):
    """The user of Patroni may be able to edit them, and the check runs as root."""
    settings = """restapi: {listen: "127.0.0.1'; touch x; ':1"}"""
    command = ["sh", "-c", check_command(patroni(), settings)]
    done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False)
    assert "Patroni does not answer" in done.stderr and not list(tmp_path.iterdir())


@pytest.mark.parametrize("program", [Program.PATRONI, Program.APISIX])
def test_a_program_that_uses_http_gets_a_user_and_a_password(program: Program):
    text = next(text for each, text in FILES if each is program)
    wanted = replace(ACCESS, user="pg", password="it's: #1")
    assert read_settings(program, with_settings(program, text, wanted)) == wanted


@pytest.mark.parametrize("quote", ["'", '"', ""])
def test_a_new_password_is_written_correctly_between_the_quotes_of_the_old_one(quote: str):
    text = f"etcd3: {{host: '10.0.1.10:2379', password: {quote}old{quote}}}\n"
    wanted = replace(ACCESS, user="pg", password='it\'s "new" \U0001f511')
    assert read_settings(Program.PATRONI, with_settings(Program.PATRONI, text, wanted)) == wanted


def test_text_in_the_settings_of_an_api_server_is_not_run_as_a_command():
    server = replace(patroni(), program=Program.KUBE_APISERVER)
    assert "touch" not in check_command(server, "--etcd-servers=http://$(touch${IFS}x):2379")
    assert "touch" not in check_command(server, "--secure-port=$(touch${IFS}/tmp/x)")


@pytest.mark.parametrize("starts", ["1", "$$"])
def test_a_service_that_starts_and_ends_again_does_not_count_as_working(
    tmp_path: Path, starts: str
) -> None:
    """Otherwise, the next instance would be restarted while this one is down."""
    for name, line in (
        ("systemctl", f"echo ActiveState=active; echo InvocationID={starts}"),
        ("sleep", "exit 0"),
    ):
        (tmp_path / name).write_text(f"#!/bin/sh\n{line}\n")
        (tmp_path / name).chmod(0o755)
    command = check_command(replace(patroni(), program=Program.COREDNS), "")
    done = subprocess.run(
        ["/bin/sh", "-c", command], env={"PATH": str(tmp_path)}, capture_output=True, check=False
    )
    assert (done.returncode == 0) is (starts == "1")
