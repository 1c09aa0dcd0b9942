"""`lint` finds what would fail in files for etcd, corrects it, and finds nothing in good files."""

from __future__ import annotations

import functools
import json
import os
import re
from copy import replace
from pathlib import Path
from typing import Literal

import pytest

from etcdpilot.clusterfile.load import load
from etcdpilot.features.lint import command
from etcdpilot.lint.checked_releases import EVERY_LINE
from etcdpilot.lint.etcd_starts import read
from etcdpilot.lint.texts import Document
from etcdpilot.lint.unparsed_lines import unchecked
from etcdpilot.model.errors import Refused, SpecError
from etcdpilot.model.etcd.etcd_options import available
from etcdpilot.model.etcd.versions import Version
from etcdpilot.model.spec.cluster_spec import (
    ClusterSpec,
    Discovery,
    Dns,
    HostKind,
    MemberSpec,
    ServiceStyle,
)
from etcdpilot.model.spec.host_files import Text
from etcdpilot.platforms.member_files import member_files
from etcdpilot.rendering.guard import GUARD
from etcdpilot.rendering.options import member_options
from lab.support.paths import ROOT
from tests.unit.clusters import UNFORMED, cluster, initial
from tests.unit.features.lint.lint_runs import (
    check,
    correct,
    corrected,
    found_in,
    run,
    with_suggestions,
)

CLUSTER = "a=https://10.0.0.1:2380,b=https://10.0.0.2:2380,c=https://10.0.0.3:2380"
UNIT = f"""\
[Service]
Type=notify
ExecStart=/usr/local/bin/etcd --name=a \\
  --data-dir=/var/lib/etcd \\
  --listen-client-urls=https://10.0.0.1:2379 \\
  --advertise-client-urls=https://10.0.0.1:2379 \\
  --listen-peer-urls=https://10.0.0.1:2380 \\
  --initial-advertise-peer-urls=https://10.0.0.1:2380 \\
  --initial-cluster={CLUSTER} \\
  --cert-file=/tls/a.crt --key-file=/tls/a.key \\
  --peer-cert-file=/tls/a.crt --peer-key-file=/tls/a.key
Restart=on-failure
"""


def test_a_good_unit_has_no_findings():
    assert found_in(UNIT) == []


# A text of the good unit, its wrong replacement, and the option, line and code of the finding.
BROKEN_UNITS = {
    "unknown option": ("--data-dir", "--datadir", "--datadir", 4, "LINT-001"),
    "value with a unit": (
        "--name=a ",
        "--name=a --quota-backend-bytes=8GiB ",
        "--quota-backend-bytes",
        3,
        "LINT-002",
    ),
    "boolean with a space": (
        "--name=a ",
        "--name=a --client-cert-auth true ",
        "--client-cert-auth",
        3,
        "LINT-002",
    ),
    "name in a listen URL": (
        "--listen-peer-urls=https://10.0.0.1",
        "--listen-peer-urls=https://a.example.com",
        "--listen-peer-urls",
        7,
        "LINT-002",
    ),
    "nothing advertised": (
        "  --advertise-client-urls=https://10.0.0.1:2379 \\\n",
        "",
        "--listen-client-urls",
        5,
        "LINT-004",
    ),
    "0.0.0.0 advertised": (
        "--advertise-client-urls=https://10.0.0.1",
        "--advertise-client-urls=https://0.0.0.0",
        "--advertise-client-urls",
        6,
        "LINT-004",
    ),
    "another name": ("--name=a", "--name=x", "--name", 3, "LINT-004"),
    "another peer URL": (
        "--initial-advertise-peer-urls=https://10.0.0.1",
        "--initial-advertise-peer-urls=https://a",
        "--initial-advertise-peer-urls",
        8,
        "LINT-004",
    ),
    "http beside a certificate": (
        "--listen-client-urls=https",
        "--listen-client-urls=http",
        "--listen-client-urls",
        5,
        "LINT-004",
    ),
    "short elections": (
        "--name=a ",
        "--name=a --election-timeout=300 ",
        "--election-timeout",
        3,
        "LINT-004",
    ),
    "backslash at the end": (
        "a.key\nRestart",
        "a.key \\\nRestart",
        "--peer-cert-file",
        11,
        "LINT-005",
    ),
    "missing backslash": (
        "/var/lib/etcd \\",
        "/var/lib/etcd",
        "--listen-client-urls",
        5,
        "LINT-005",
    ),
    "spaces after a backslash": (
        "/var/lib/etcd \\",
        "/var/lib/etcd \\ ",
        "--data-dir",
        4,
        "LINT-005",
    ),
    "endless restarts": ("on-failure", "always", "Restart", 12, "LINT-006"),
}


@pytest.mark.parametrize("name", BROKEN_UNITS)
def test_one_mistake_in_a_unit_is_found_and_corrected(name: str):
    old, new, option, line, rule = BROKEN_UNITS[name]
    assert old in UNIT
    broken = UNIT.replace(old, new)
    found = [(each.option, each.place.line, each.rule) for each in found_in(broken)]
    assert (option, line, rule) in found
    assert len({each[:2] for each in found}) == 1, found
    assert found_in(corrected(broken)) == []


def test_an_option_in_the_unit_and_in_its_environment_file_is_removed_from_the_file():
    unit = Document(
        "etcd.service", UNIT.replace("Type=", "EnvironmentFile=/etc/etcd/etcd.env\nType=")
    )
    file = Document("etcd.env", 'ETCD_NAME="a"\nETCD_METRICS="extensive"\n')
    found = check([unit, file], EVERY_LINE)
    assert [(each.place.document.name, each.place.line, each.option) for each in found] == [
        ("etcd.env", 1, "ETCD_NAME")
    ]
    assert correct([unit, file], EVERY_LINE) == [
        unit,
        Document("etcd.env", 'ETCD_METRICS="extensive"\n'),
    ]


def test_a_unit_that_starts_etcd_through_a_shell_is_checked_too():
    command = 'ExecStart=/bin/bash -c "GOMAXPROCS=$(nproc) /usr/bin/etcd --name=\\"${ETCD_NAME}\\""'
    unit = f"[Service]\nEnvironmentFile=-/etc/etcd/etcd.conf\n{command}\n"
    files = [Document("etcd.service", unit), Document("etcd.conf", "ETCD_NAME=default\n")]
    assert [each.option for each in check(files, EVERY_LINE)] == ["ETCD_NAME"]


def test_a_missing_port_is_not_corrected_if_the_host_is_a_name():
    text = UNIT.replace(
        "peer-urls=https://10.0.0.1:2380 \\\n  --initial-adv",
        "peer-urls=https://a:2380,https://b \\\n  --initial-adv",
    )
    assert text != UNIT
    assert [each.rule for each in found_in(text)] == ["LINT-002"]


@pytest.mark.parametrize("port", ["", ":99999"], ids=["no port", "impossible port"])
def test_an_advertised_0_0_0_0_is_replaced_whatever_its_port_is(port: str):
    urls = "--advertise-client-urls=http://{} --initial-advertise-peer-urls=http://10.0.0.1:2380"
    command = f"etcd {urls.format('0.0.0.0' + port)}\n"
    assert urls.format("10.0.0.1" + port) in corrected(command, "start.sh")


def test_an_address_for_clients_is_not_guessed():
    command = "etcd --listen-client-urls=http://0.0.0.0:2379\n"
    assert [each.rule for each in found_in(command, "start.sh")] == ["LINT-004"]
    assert corrected(command, "start.sh") == command


def test_a_member_with_a_name_may_be_the_only_one():
    """etcd then makes initial-cluster itself."""
    single = UNIT.replace(f"  --initial-cluster={CLUSTER} \\\n", "")
    assert single != UNIT and found_in(single) == []


def test_no_correction_makes_a_member_lose_its_data_or_cluster():
    """A member that has run with the mistake has its data in etcd's default directory."""
    misspelled = CONFIG.replace("data-dir", "datadir")
    assert "move its data to /var/lib/etcd" in str(found_in(misspelled, "etcd.conf.yml")[0].remedy)
    assert corrected(misspelled, "etcd.conf.yml") == misspelled
    alone = UNIT.replace(f"  --initial-cluster={CLUSTER} \\\n", "").replace("--name=a ", "")
    assert [each.option for each in found_in(alone)] == ["--initial-advertise-peer-urls"]
    assert corrected(alone) == alone
    other_name = UNIT.replace("--name=a", "--name=x").replace("  --data-dir=/var/lib/etcd \\\n", "")
    assert corrected(other_name) == other_name


def test_a_removed_option_is_named_with_the_releases_that_lack_it():
    text = UNIT.replace("--name=a ", "--name=a --enable-v2=true ")
    (found,) = found_in(text)
    assert (found.option, found.releases) == ("--enable-v2", "3.6 and newer")
    assert found_in(text, release="3.5.30") == []
    assert found_in(text, release="3.6.14")[0].severity.value == "error"


def test_a_renamed_option_gets_its_new_name_if_the_release_is_known():
    text = UNIT.replace("--name=a ", "--name=a --experimental-corrupt-check-time=1h ")
    assert "--corrupt-check-time=1h" in corrected(text, release="3.7.1")
    assert corrected(text) == text
    gate = UNIT.replace("--name=a ", "--name=a --experimental-initial-corrupt-check=true ")
    assert "--feature-gates=InitialCorruptCheck=true" in corrected(gate, release="3.7.1")


def test_options_that_became_feature_gates_are_joined():
    """If `--feature-gates` is given twice, etcd uses only the last one."""
    old = "--experimental-initial-corrupt-check=true --experimental-enable-lease-checkpoint=true"
    text = corrected(UNIT.replace("--name=a ", f"--name=a {old} "), release="3.7.1")
    assert text.count("feature-gates") == 1 and "experimental" not in text
    assert "--feature-gates=InitialCorruptCheck=true,LeaseCheckpoint=true" in text


CONFIG = """\
name: a
data-dir: /var/lib/etcd
listen-client-urls: http://10.0.0.1:2379
advertise-client-urls: http://10.0.0.1:2379
"""


@pytest.mark.parametrize(
    ("line", "right"),
    [
        ("quota-backend-bytes: 8GiB", "quota-backend-bytes: 8589934592"),
        (
            "auto-compaction-retention: 1",
            'auto-compaction-retention: "1"\nauto-compaction-mode: periodic',
        ),
        ("grpc-keepalive-min-time: 10s", "grpc-keepalive-min-time: 10000000000"),
        ("log-outputs: stderr", "log-outputs: [stderr]"),
        ("enable-pprof: 'true'", "enable-pprof: true"),
        ("client-cert-auth: true", "client-transport-security:\n  client-cert-auth: true"),
        ("snapshotcount: 5000", "snapshot-count: 5000"),
    ],
)
def test_options_in_a_configuration_file_are_corrected_to_the_form_that_etcd_reads(
    line: str, right: str
):
    assert found_in(CONFIG, "etcd.conf.yml") == []
    assert corrected(f"{CONFIG}{line}\n", "etcd.conf.yml") == f"{CONFIG}{right}\n"


def test_no_correction_puts_an_option_for_members_into_the_section_for_clients():
    text = f"{CONFIG}peer-transport-security: {{trusted-ca-file: /tls/ca.crt}}\npeer-cert-file: /tls/a.crt\n"
    assert len(found_in(text, "etcd.conf.yml")) == 1
    assert corrected(text, "etcd.conf.yml") == text


def test_a_corrected_value_in_several_lines_does_not_swallow_the_next_option():
    peers = "initial-advertise-peer-urls: http://10.0.0.1:2380\n"
    text = f"advertise-client-urls: >-\n  http://0.0.0.0:2379\n{peers}"
    right = f"advertise-client-urls: http://10.0.0.1:2379\n{peers}"
    assert corrected(text, "etcd.conf.yml") == right


POD = """\
apiVersion: v1
kind: Pod
metadata: {name: etcd}
spec:
  containers:
  - name: etcd
    image: registry.example/etcd:3.5.21-0
    command:
    - etcd
    - --advertise-client-urls=http://10.0.0.1:2379
    - --listen-client-urls=http://10.0.0.1:2379
    - --data-dir=/var/lib/etcd
    - --experimental-initial-corrupt-check=true
    livenessProbe:
      httpGet: {path: /livez, port: 2381}
    volumeMounts:
    - {mountPath: /var/lib/etcd, name: data}
"""


def test_unclosed_brackets_are_reported():
    (finding,) = found_in("name: a\ndata-dir: " + "[" * 1000, "etcd.yaml")
    assert "nest" in finding.what


def test_a_good_pod_has_no_findings():
    assert found_in(POD, "etcd.yaml") == []


def test_a_pod_with_its_command_in_one_line_gets_no_other_containers():
    command = (
        "  - command: [etcd, --listen-client-urls=http://10.0.0.1:2379, --data-dir=/var/lib/etcd]"
    )
    text = f"{POD.partition('  - name')[0]}{command}\n    name: etcd\n"
    assert found_in(text, "etcd.yaml")
    assert corrected(text, "etcd.yaml") == text


def test_a_wrong_release_probe_or_volume_of_a_pod_is_reported():
    assert found_in(POD.replace("3.5.21", "3.7.1"), "etcd.yaml")[0].rule == "LINT-001"
    probe = POD.replace("/livez", "/health")
    assert [each.rule for each in found_in(probe, "etcd.yaml")] == ["LINT-011"]
    assert found_in(corrected(probe, "etcd.yaml"), "etcd.yaml") == []
    volume = POD.replace("mountPath: /var/lib/etcd", "mountPath: /data")
    assert [each.rule for each in found_in(volume, "etcd.yaml")] == ["LINT-006"]


COMMANDS = {
    "etcdctl --ca-file=ca.pem cluster-health": "etcdctl --cacert=ca.pem endpoint health --cluster",
    "etcdctl --endpoints http://a:2379 set k v": "etcdctl --endpoints http://a:2379 put k v",
    "ETCDCTL_API=2 etcdctl ls": "ETCDCTL_API=3 etcdctl get --prefix --keys-only",
    "etcdctl ls --recursive /a": "etcdctl get --keys-only --prefix /a",
    "etcdctl rm /a -r": "etcdctl del /a --prefix",
    "etcdctl member add d http://10.0.0.4:2380": "etcdctl member add d --peer-urls=http://10.0.0.4:2380",
    "etcdctl get/ --prefix": "etcdctl get / --prefix",
    "etcdctl get /registryamespaces/default": "etcdctl get /registry/namespaces/default",
    'etcdctl put k {"a":1,"b":2}': 'etcdctl put k \'{"a":1,"b":2}\'',
    "etcdctl snapshot restore x.db": "etcdutl snapshot restore x.db",
    "chmod+x /usr/local/bin/etcd": "chmod +x /usr/local/bin/etcd",
    "etcd --listen-client-urls=http://10.0.0.1:2379": (
        "etcd --listen-client-urls=http://10.0.0.1:2379 --advertise-client-urls=http://10.0.0.1:2379"
    ),
}


@pytest.mark.parametrize("command", COMMANDS)
def test_wrong_commands_in_scripts_are_corrected(command: str):
    script = f"#!/bin/sh\nset -e\n{command}\n"
    assert [each.place.line for each in found_in(script, "check.sh")][:1] == [3]
    assert corrected(script, "check.sh") == f"#!/bin/sh\nset -e\n{COMMANDS[command]}\n"


@pytest.mark.parametrize(
    ("command", "remedy"),
    [
        ("etcdctl set k v --ttl 60", "Write put, without --ttl."),
        ("etcdctl set k v --swap-with-value=u", "Write put, without --swap-with-value."),
        (
            "etcdctl backup --data-dir /a --backup-dir /b",
            "Write snapshot save, without --backup-dir and --data-dir.",
        ),
    ],
)
def test_an_old_command_is_not_corrected_if_its_options_have_no_new_name(command: str, remedy: str):
    assert [each.remedy for each in found_in(command, "check.sh")] == [remedy]
    assert corrected(command, "check.sh") == command


def test_a_program_that_another_user_runs_is_checked():
    script = "sudo -u root etcdctl cluster-health\nsudo -u etcd -g etcd etcd --nmae=a\n"
    assert [each.rule for each in found_in(script, "run.sh")] == ["LINT-007", "LINT-001"]


def test_an_exported_variable_that_conflicts_with_an_option_is_reported():
    script = "export ETCD_NAME=a\nexport ETCDCTL_ENDPOINTS=b:2379\netcd --name b\netcdctl --endpoints=c:2379 get x\n"
    assert [each.rule for each in found_in(script, "run.sh")] == ["LINT-003", "LINT-003"]


def test_copying_a_ca_key_to_another_host_is_reported():
    script = "cd /etc/pki/etcd\ncfssl gencert -initca ca.json | cfssljson -bare ca\n"
    copies = {
        "rsync -a /etc/pki host2:/etc/": ["LINT-012"],
        "scp /etc/pki/etcd/* host2:/etc/pki/etcd/": ["LINT-012"],
        "rsync -a --exclude=ca-key.pem /etc/pki host2:/etc/": [],
        "scp /etc/pki/etcd/ca.pem host2:/etc/": [],
        "rsync -a /usr/local/bin host2:/usr/local/": [],
    }
    for copy, rules in copies.items():
        assert [each.rule for each in found_in(f"{script}{copy}\n", "make.sh")] == rules, copy


def test_good_commands_have_no_findings():
    script = """#!/bin/sh
    # etcdctl cluster-health was the old command
    echo "etcd --unknown is only a text"
    ETCDCTL_API=3 etcdctl --endpoints="$HOSTS" --cacert ca.pem -w table endpoint status | tee log
    etcdctl put k "{\\"a\\": 1, \\"b\\": 2}" && etcdctl get --prefix "" > all
    etcdctl compact 3 || etcd --version
    etcd grpc-proxy start --endpoints=10.0.0.1:2379
    etcdctl options
    etcdctl lock job -- rm -r /tmp/job
    etcdutl backup --data-dir /var/lib/etcd --backup-dir /backup
    """
    assert found_in(script, "good.sh") == []


def test_placeholders_and_printed_output_in_a_guide_are_not_reported():
    guide = """
```
$ etcdctl version
etcdctl version: 3.5.30
etcd Version: 3.5.30
$ etcd --name <your name> --initial-cluster a=http://10.0.0.1:2380 --data-dir /data ...
```

```json
{
  "CN": "etcd",
  "hosts": [
```
"""
    assert found_in(guide, "guide.md") == []


def test_certificate_requests_are_checked_against_their_ca_and_the_members():
    policy = {
        "signing": {
            "default": {"expiry": "87600h"},
            "profiles": {"server": {"expiry": "87600h", "usages": ["signing", "server auth"]}},
        }
    }
    authority = {"CN": "etcd", "key": {"algo": "rsa", "size": 2048}}
    request = {"CN": "etcd", "hosts": ["10.0.0.1", "10.0.0.2"]}
    files = [
        Document("ca-config.json", json.dumps(policy, indent=4)),
        Document("ca-csr.json", json.dumps(authority, indent=4)),
        Document("server.json", json.dumps(request, indent=4)),
        Document("etcd.service", UNIT),
    ]
    assert [each.rule for each in check(files, EVERY_LINE)] == [
        "TLS-004",
        "TLS-015",
        "TLS-014",
        "TLS-003",
    ]
    right = with_suggestions(files, EVERY_LINE)
    assert check(right, EVERY_LINE) == []
    assert json.loads(right[1].text)["ca"] == {"expiry": "87600h"}
    assert json.loads(right[2].text)["hosts"] == ["10.0.0.1", "10.0.0.2", "10.0.0.3"]


GUIDE_UNIT = UNIT.replace(
    "Type=", "WorkingDirectory=/var/lib/etcd/\nEnvironmentFile=/opt/etcd.conf\nType="
)
GUIDE = f"""\
# How to build a cluster

```
curl -LO https://github.com/etcd-io/etcd/releases/download/v3.5.1/etcd-v3.5.1-linux-amd64.tar.gz
ln -s /opt/etcd-v3.5.2-linux-amd64/etcd /usr/bin/etcd
```

```
vi /etc/etcd/etcd.conf

ETCD_NAME=a
#ETCD_DEBUG="false"
```

```
# /lib/systemd/system/etcd.service
{GUIDE_UNIT}```

```
[root@host ~]# cat > other.json <<EOF
{{"text": "not for cfssl"}}
EOF
# systemctl start etcd
$ etcdctl cluster-health
cluster is healthy
```
"""


def test_all_parts_of_a_guide_are_checked_together():
    found = [(each.option, each.place.line) for each in found_in(GUIDE, "guide.md")]
    assert found == [
        ("etcd 3.5.1", 4),
        ("etcd-v3.5.2", 5),
        ("ETCD_NAME", 11),
        ("WorkingDirectory", 18),
        ("EnvironmentFile", 19),
        ("systemctl start", 37),
        ("cluster-health", 38),
    ]
    assert found_in(corrected(GUIDE, "guide.md"), "guide.md") == []


def test_variables_in_a_guide_are_checked_against_its_unit():
    variables = "#[member]\nETCD_NAME=a\nETCD_LISTEN_PEER_URLS=https://10.0.0.1:2380\n"
    unit = UNIT.replace("Type=", "EnvironmentFile=/etc/etcd/etcd.conf\nType=")
    for first in ("", "vi /etc/etcd/etcd.conf\n\n"):
        guide = f"```\n{unit}```\nThen:\n```\n{first}{variables}```\n"
        assert [each.option for each in found_in(guide, "guide.md")] == [
            "ETCD_NAME",
            "ETCD_LISTEN_PEER_URLS",
        ]
        assert "ETCD_" not in corrected(guide, "guide.md")


def test_the_examples_have_no_findings():
    documents = [
        Document(str(path), path.read_text()) for path in (ROOT / "examples").glob("*.yaml")
    ]
    assert len(documents) > 5
    assert check(documents, EVERY_LINE) == []


def written_files(
    spec: ClusterSpec, member: MemberSpec, state: Literal["new", "existing"]
) -> list[Document]:
    files = member_files(spec, member, initial(spec, state), UNFORMED)
    texts = {file.path: file.content.text for file in files if isinstance(file.content, Text)}
    return [Document(path, text) for path, text in texts.items() if text != GUARD]


@functools.cache
def examples() -> list[ClusterSpec]:
    return [load(path.read_text()).spec for path in (ROOT / "examples").glob("*.yaml")]


def clusters_of(release: Version) -> list[ClusterSpec]:
    """The examples, and a cluster for each service style and each bootstrap method."""
    usual = cluster()
    styles = [
        replace(
            usual,
            members=tuple(
                replace(each, service=replace(each.service, style=style)) for each in usual.members
            ),
        )
        for style in ServiceStyle
    ]
    ways = [
        replace(usual, bootstrap=Dns("example.com", "")),
        replace(usual, bootstrap=Discovery("https://discovery.example/1", (), "")),
        replace(usual, bootstrap=Discovery("", ("https://10.1.0.1:2379",), "1")),
    ]
    local = replace(usual, kind=HostKind.LOCAL, timers="loopback")
    return [replace(each, version=release) for each in [*examples(), *styles, *ways, local]]


@pytest.mark.parametrize("release", EVERY_LINE, ids=str)
@pytest.mark.parametrize("state", ["new", "existing"])
def test_files_that_etcdpilot_writes_have_no_findings(
    release: Version, state: Literal["new", "existing"]
):
    for spec in clusters_of(release):
        member = spec.members[0]
        options = member_options(spec, member, initial(spec, state))
        if not all(available(name, release) for name in options):
            continue  # etcdpilot refuses such a cluster file
        written = written_files(spec, member, state)
        assert len(written) >= 2
        assert check(written, EVERY_LINE) == []
        assert check(written, (release,)) == []
        assert [x for x in unchecked(read(written), [], []) if not x.is_note] == []


def test_the_script_that_runs_before_a_member_starts_has_no_findings():
    assert found_in(GUARD, "guard.sh") == []


def test_findings_name_file_line_and_option_and_the_exit_code_is_1(tmp_path: Path):
    path = tmp_path / "etcd.service"
    path.write_text(UNIT.replace("--data-dir", "--datadir"))
    done = run(str(path))
    assert done.exit_code == 1
    assert f"{path}:4: error LINT-001 --datadir is not an option of etcd" in done.output
    assert "+  --data-dir=/var/lib/etcd \\" in done.output
    (finding,) = json.loads(run(str(path), "-o", "json").output)["findings"]
    assert (finding["file"], finding["line"], finding["option"]) == (str(path), 4, "--datadir")


def test_corrections_are_written_only_if_confirmed(tmp_path: Path):
    path = tmp_path / "etcd.service"
    broken = UNIT.replace("--data-dir", "--datadir")
    path.write_text(broken)
    path.chmod(0o640)
    assert isinstance(run("--fix", str(path)).exception, Refused)
    assert path.read_text() == broken
    run("--fix", "--yes", str(path))
    assert path.read_text() == UNIT
    assert path.stat().st_mode & 0o777 == 0o640
    assert run(str(path)).exit_code == 0


def test_the_environment_file_next_to_a_unit_is_read_as_well(tmp_path: Path):
    unit = tmp_path / "etcd.service"
    unit.write_text(UNIT.replace("Type=", "EnvironmentFile=/etc/etcd/etcd.env\nType="))
    (tmp_path / "etcd.env").write_text("ETCD_NAME=a\n")
    assert re.search(r"etcd\.env:1: error LINT-003 ETCD_NAME", run(str(unit)).output)


@pytest.mark.parametrize("part", ["$(", "{,", "[", "<<A\n"])
def test_a_file_that_is_slow_to_parse_is_checked_quickly(part: str, tmp_path: Path):
    """Otherwise `lint` would reach its time limit and give up."""
    file = tmp_path / "etcd.sh"
    file.write_text("#!/bin/sh\netcd --name=a " + part * (8_000 // len(part)))
    assert '"findings"' in run(str(file), "-o", "json").output


def test_checking_ends_even_if_a_file_is_too_slow(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr(command, "PATIENCE", 0.1)
    (tmp_path / "etcd.service").write_text("[Service]\nExecStart=/bin/etcd " + "- " * 20_000)
    os.mkfifo(tmp_path / "etcd.env")
    name = str(tmp_path / "etcd.service")
    ended = run(name)
    assert isinstance(ended.exception, SpecError) and "too long" in ended.exception.what
    (tmp_path / "etcd.service").write_text(
        "[Service]\nEnvironmentFile=/etc/etcd.env\nExecStart=/bin/etcd\n"
    )
    assert "/etc/etcd.env was not read" in run(name).output
