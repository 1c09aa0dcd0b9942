"""Mistakes in and around a unit. The first finding names each, and its advice is run as printed."""

import pytest

from lab.hosts.installations.foreign_layouts import DEBIAN, build
from lab.hosts.installations.own_cluster import Site
from lab.support.extent import only_long
from lab.support.waits import until
from tests.hosts.adopted_clusters import ETCD, NEW
from tests.hosts.host_option import lines_of, problems, problems_over_ssh
from tests.hosts.printed_remedies import edit_files

OLDEST = "3.4.23"  # it writes bare messages to the journal
DROP_IN = "/etc/systemd/system/etcd.service.d/own.conf"
CURED = (
    "TimeoutStartSec=5ms",
    "PrivateNetwork=yes",
    "User=nobody-at-all",
    "LimitNOFILE=9",
    "ProtectSystem=strict",
    "User=nobody",
    "Group=nobody-at-all",
    "WorkingDirectory=/srv/gone",
    "LimitAS=200M",
    "ReadWritePaths=/srv/lost",
    "InaccessiblePaths=/var/lib/etcd",
    "RestrictAddressFamilies=AF_UNIX",
    "SystemCallFilter=~@network-io",
    "ExecStartPre=/bin/false",
    "TimeoutStartSec=4\nType=forking",
    "[Unit]\nConditionPathExists=/srv/lost",
    "[Unit]\nAssertPathExists=/srv/lost",
)


class Member:
    """The first member of a cluster of Debian's layout. All members are stopped."""

    def __init__(self, lab, folder, members=1):
        lab.clean(members)
        hosts = lab.hosts[:members]
        self.host, self.site = hosts[0], Site(lab, folder)
        build(hosts, DEBIAN, ETCD[NEW])
        until(lambda: "cluster version" in self.host.output_of("journalctl -u etcd"), 60)
        for host in hosts:
            host.run(f"systemctl stop etcd; mkdir -p $(dirname {DROP_IN})")

    def start(self, lines="", harm="true"):
        self.host.run(f"systemctl stop etcd; rm -f $(dirname {DROP_IN})/*; {harm}")
        (self.host.root / DROP_IN[1:]).write_text(f"[Service]\nRestartSec=600\n{lines}\n")
        again = "systemctl daemon-reload; systemctl reset-failed; systemctl start etcd"
        self.host.run(f"{again}; journalctl --sync")
        return self.finding()

    def finding(self):
        first = problems_over_ssh(self.site, [self.host])[0]
        print(*(first[key] for key in ("rule", "what", "why", "remedy")), sep="\n")
        return first

    def follow(self, finding):
        assert finding["edits"]
        edit_files(finding, self.host)
        self.host.run(" && ".join(lines_of(finding)))
        until(lambda: self.host.show("etcd", "ActiveState") == "active", 30)


@pytest.mark.parametrize("mistakes", [CURED[:2], pytest.param(CURED[2:], marks=only_long)])
def test_a_directive_is_named_and_its_edit_cures_the_member(lab, tmp_path, mistakes):
    member = Member(lab, tmp_path)
    for lines in mistakes:
        finding = member.start(lines)
        assert lines.rpartition("=")[2] in finding["what"]
        member.follow(finding)


def test_the_bare_messages_of_an_old_release_are_understood(lab, tmp_path):
    member = Member(lab, tmp_path)
    member.host.put(ETCD[OLDEST].directory / "etcd", DEBIAN.program, 0o755)
    assert member.start()["rule"] == "DATA-019"
    twice = member.start("ExecStart=\nExecStart=/usr/bin/etcd --name=${ETCD_NAME}")
    assert "ETCD_NAME" in twice["what"] + twice["why"]

    member.host.put(ETCD[NEW].directory / "etcd", DEBIAN.program, 0o755)
    member.host.run(f"echo > {DROP_IN}")
    cured = member.finding()
    assert cured["rule"] == "CLU-004" and "has changed since" in cured["what"]
    member.follow(cured)


@only_long
def test_files_and_other_units_are_named(lab, tmp_path):
    member = Member(lab, tmp_path)
    for harm, words in (
        ("chmod 644 /usr/bin/etcd", "/usr/bin/etcd"),
        ("chown root /var/lib/etcd/default/member/wal/*", ".wal belongs to root"),
        ("chown root /var/lib/etcd; chmod 700 /var/lib/etcd", "/var/lib/etcd belongs to root"),
        ("systemctl mask etcd", "masked"),
    ):
        finding = member.start(harm=harm)
        assert words in finding["what"]
        member.follow(finding)
    mount = r"printf '[Mount]\nWhat=a\nWhere=/mnt\nType=a\n' > /etc/systemd/system/mnt.mount"
    for lines, harm, words in (
        ("EnvironmentFile=/srv/lost", "true", "/srv/lost is missing"),
        ("ExecStart=/usr/bin/etcd", "true", DROP_IN),
        ("[Unit]\nRequires=lost.service", "true", "lost.service"),
        ("[Unit]\nRequiresMountsFor=/mnt", mount, "mnt.mount"),
        ("", "mount -o bind,ro /var/lib/etcd /var/lib/etcd", "mounted read-only"),
        ("", "umount /var/lib/etcd; rm /usr/bin/etcd", "/usr/bin/etcd is missing"),
    ):
        assert words in member.start(lines, harm)["what"]


@only_long
def test_waiting_for_a_quorum_is_no_fault_and_cancels_an_older_crash(lab, tmp_path):
    member = Member(lab, tmp_path, members=2)
    address, settings = member.host.address, "/etc/default/etcd"
    moved = member.start(harm=f"sed -i '/LISTEN_PEER/s/{address}/10.77.0.99/' {settings}")
    assert "10.77.0.99" in moved["what"]
    waited = member.start("TimeoutStartSec=9", f"sed -i s/10.77.0.99/{address}/ {settings}")
    assert waited["rule"] == "CLU-004" and "waited for a quorum" in waited["what"]
    member.host.run("systemctl restart --no-block etcd")
    assert "10.77.0.99" not in str(problems_over_ssh(member.site, [member.host]))


@only_long
def test_a_failed_step_and_doctor_name_the_timeout_of_a_built_cluster(three_hosts, tmp_path):
    site, host = Site(three_hosts, tmp_path), three_hosts.hosts[2]
    site.init().apply()
    host.run(f"systemctl stop etcd; mkdir -p $(dirname {DROP_IN})")
    host.run(rf"printf '[Service]\nExecStartPre=\nTimeoutStartSec=5ms\n' > {DROP_IN}")
    host.run("systemctl daemon-reload")
    said = site.run("apply", "--yes", code=None).stderr
    assert "start timeout" in said, said
    first = problems(site.run("doctor", "-o", "json", code=None).stdout)[0]
    assert f"`TimeoutStartSec=5ms` in {DROP_IN}" in first["what"]
    host.run(f"sed -i s/5ms/infinity/ {DROP_IN}")
    for line in lines_of(first):
        site.apply() if line.startswith("etcdpilot apply") else host.run(line)
    assert site.healthy()
