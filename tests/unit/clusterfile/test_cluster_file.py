"""The cluster file: what is read, which defaults are added, and the messages about mistakes."""

from __future__ import annotations

import subprocess
import sys
from datetime import timedelta
from pathlib import Path

import pytest
import yaml

from etcdpilot.clusterfile import checked_file_cache, yamltree
from etcdpilot.clusterfile.load import load
from etcdpilot.model.errors import SpecError
from etcdpilot.model.spec.cluster_spec import (
    Archive,
    Automatic,
    Directory,
    Discovery,
    Dns,
    HostKeys,
    HostKind,
    Package,
    Profile,
    ServiceStyle,
    TlsMode,
)
from tests.support.cluster_files import load_file

HEAD = "name: prod\netcd: {version: 3.5.30, source: {directory: /opt/etcd}}\n"
THREE = """\
members:
  - {name: etcd-0, host: 192.0.2.10}
  - {name: etcd-1, host: 192.0.2.11}
  - {name: etcd-2, host: 192.0.2.12}
"""
SMALL = HEAD + THREE


def problems(text: str, folder: str = "/srv/files") -> list[str]:
    with pytest.raises(SpecError) as caught:
        load(text, "cluster.yaml", folder)
    return [str(problem) for problem in caught.value.problems]


def warnings(text: str) -> list[str]:
    return [f"{warning.path} {warning.what}" for warning in load(text).warnings]


def with_member(entry: str, more: str = "") -> str:
    return f"{HEAD}{more}members:\n  - {entry}\n"


class TestDefaults:
    def test_a_short_file_is_filled_in_completely(self) -> None:
        spec = load(SMALL).spec
        member = spec.members[0]
        assert (spec.name, spec.kind, str(spec.version)) == ("prod", HostKind.SSH, "3.5.30")
        assert (spec.source, spec.token, spec.timers) == (Directory("/opt/etcd"), "", "default")
        assert (spec.tls.mode, spec.tls.profile, spec.tls.single_authority) == (
            TlsMode.MUTUAL,
            Profile.PER_MEMBER,
            False,
        )
        assert (spec.tls.authority_lifetime, spec.tls.leaf_lifetime) == (
            timedelta(days=3650),
            None,
        )
        assert (member.paths.config, member.paths.data, member.paths.bin) == (
            "/etc/etcd",
            "/var/lib/etcd",
            "/usr/local/bin",
        )
        assert (member.paths.tls, member.paths.env_file) == ("/etc/etcd/tls", "/etc/etcd/etcd.env")
        assert (member.service.unit, member.service.user, member.service.style) == (
            "etcd",
            "etcd",
            ServiceStyle.ENV_FILE,
        )
        assert (member.ssh.port, member.ssh.user) == (22, "")
        assert member.ssh.host_keys is HostKeys.AS_CONFIGURED

    def test_members_listen_on_their_address_and_on_loopback(self) -> None:
        member = load(SMALL).spec.members[1]
        assert member.listen_peer_urls == member.advertise_peer_urls == ("https://192.0.2.11:2380",)
        assert member.listen_client_urls == ("https://192.0.2.11:2379", "https://127.0.0.1:2379")
        assert member.advertise_client_urls == ("https://192.0.2.11:2379",)

    def test_a_member_whose_host_is_a_name_listens_on_all_addresses(
        self,
    ) -> None:
        member = load(with_member("{name: a, host: DB-1.example.com}")).spec.members[0]
        assert member.listen_peer_urls == ("https://0.0.0.0:2380",)
        assert member.listen_client_urls == ("https://0.0.0.0:2379",)
        assert member.advertise_peer_urls == ("https://db-1.example.com:2380",)

    def test_an_ipv6_host_is_written_in_brackets_in_urls(self) -> None:
        member = load(with_member('{name: a, host: "2001:DB8:0::10"}')).spec.members[0]
        assert member.host == "2001:db8::10"
        assert member.advertise_peer_urls == ("https://[2001:db8::10]:2380",)

    def test_the_address_of_a_member_may_differ_from_its_ssh_host(self) -> None:
        member = load(
            with_member("{name: a, host: bastion-a, address: 192.0.2.10, client-port: 12379}")
        ).spec.members[0]
        assert (member.host, member.advertise_client_urls) == (
            "bastion-a",
            ("https://192.0.2.10:12379",),
        )

    def test_the_address_of_an_interface_is_used_in_all_urls(self) -> None:
        member = load(with_member("{name: a, host: bastion-a, interface: eth0}")).spec.members[0]
        read = member.with_address("fd00::7")
        assert read.listen_peer_urls == read.advertise_peer_urls == ("https://[fd00::7]:2380",)
        assert read.listen_client_urls == ("https://[fd00::7]:2379", "https://127.0.0.1:2379")

    def test_settings_of_a_member_override_those_for_all_hosts(self) -> None:
        shared = "hosts: {ssh: {user: root, port: 2222}, service: {settings: {LimitNOFILE: 1000, Nice: 5}}}\n"
        own = "{name: a, host: h, ssh: {user: admin}, paths: {data: /srv/etcd}, service: {settings: {Nice: 1}}}"
        member = load(with_member(own, shared)).spec.members[0]
        assert (member.ssh.user, member.ssh.port, member.paths.data) == ("admin", 2222, "/srv/etcd")
        assert member.service.settings == (("LimitNOFILE", "1000"), ("Nice", "1"))
        assert member.service.working_directory == "/srv/etcd"

    def test_local_members_get_different_ports_and_directories(self) -> None:
        spec = load(
            "name: dev\nhosts: {kind: local}\nmembers: [{name: a}, {name: b}]\n",
            folder="/home/me/a folder",
        ).spec
        assert (spec.version, spec.source, spec.timers) == (None, Automatic(), "loopback")
        assert [member.advertise_client_urls[0] for member in spec.members] == [
            "https://127.0.0.1:2379",
            "https://127.0.0.1:2381",
        ]
        assert [member.paths.data for member in spec.members] == [
            "/home/me/a folder/members/a/data",
            "/home/me/a folder/members/b/data",
        ]

    def test_local_members_get_short_timers_unless_the_file_sets_them(self) -> None:
        local = "name: dev\nhosts: {kind: local}\nmembers: [{name: a}]\netcd: {options: {election-timeout: 300}}\n"
        assert dict(load(local).spec.members[0].options) == {
            "heartbeat-interval": "50",
            "election-timeout": "300",
        }

    def test_pre_vote_is_enabled_for_etcd_3_4(self) -> None:
        old = SMALL.replace("3.5.30", "3.4.23")
        assert dict(load(old).spec.members[0].options)["pre-vote"] == "true"
        assert "pre-vote" not in dict(load(SMALL).spec.members[0].options)

    def test_relative_paths_start_at_the_directory_of_the_file(self, tmp_path: Path) -> None:
        folder = tmp_path / "a folder"
        folder.mkdir()
        text = (
            SMALL.replace("/opt/etcd", "bin/etcd") + "hosts: {ssh: {identity: keys/id_ed25519}}\n"
        )
        (folder / "cluster.yaml").write_text(text)
        spec = load_file(folder / "cluster.yaml").spec
        assert spec.source == Directory(str(folder / "bin/etcd"))
        assert spec.members[0].ssh.identity == str(folder / "keys/id_ed25519")


class TestForms:
    @pytest.mark.parametrize(
        ("said", "source"),
        [
            ("{directory: /opt/etcd}", Directory("/opt/etcd")),
            ("{package: etcd-server}", Package(("etcd-server",), "")),
            (
                "{package: {names: [etcd-server, etcd-client], suite: trixie}}",
                Package(("etcd-server", "etcd-client"), "trixie"),
            ),
            (
                f"{{archive: 'https://m.example/etcd.tar.gz', sha256: {'a' * 64}}}",
                Archive("https://m.example/etcd.tar.gz", (("", "a" * 64),)),
            ),
            (
                f"{{archive: e.tgz, sha256: {{3.5.30/amd64: {'B' * 64}}}}}",
                Archive("/srv/e.tgz", (("3.5.30/amd64", "b" * 64),)),
            ),
            (
                f"{{archive: e.tgz, sha256: {{3.5.30/ppc64le: {'b' * 64}}}}}",
                Archive("/srv/e.tgz", (("3.5.30/ppc64le", "b" * 64),)),
            ),
            ("{archive: /srv/e.tgz, sha256: published}", Archive("/srv/e.tgz", ())),
        ],
    )
    def test_every_source_of_binaries_can_be_written(self, said: str, source: object) -> None:
        text = SMALL.replace("{directory: /opt/etcd}", said)
        assert load(text, "cluster.yaml", "/srv").spec.source == source

    @pytest.mark.parametrize(
        ("said", "bootstrap"),
        [
            ("{dns: {domain: example.com, name: prod}}", Dns("example.com", "prod")),
            (
                "{discovery: {url: 'https://d.example:2379/v2/keys/x'}}",
                Discovery("https://d.example:2379/v2/keys/x", (), ""),
            ),
        ],
    )
    def test_static_discovery_and_dns_bootstrap_can_be_written(
        self, said: str, bootstrap: object
    ) -> None:
        assert load(f"{SMALL}bootstrap: {said}\n").spec.bootstrap == bootstrap

    def test_a_version_that_looks_like_a_number_keeps_its_zero(self) -> None:
        (told,) = problems(SMALL.replace("3.5.30", "3.10"))
        assert "'3.10' is not a release of etcd" in told

    def test_names_such_as_on_and_no_are_read_as_text(self) -> None:
        spec = load(
            "name: on\netcd: {version: 3.5.30, source: wheel}\ntls: {mode: off}\nmembers: [{name: no, host: y}]\n"
        ).spec
        assert (spec.name, spec.members[0].name, spec.members[0].host, spec.tls.mode) == (
            "on",
            "no",
            "y",
            TlsMode.OFF,
        )

    def test_yaml_anchors_can_be_used(self) -> None:
        text = f"{HEAD}members:\n  - {{name: a, host: h1, ssh: &s {{user: x}}}}\n  - {{name: b, host: h2, ssh: *s}}\n"
        assert [member.ssh.user for member in load(text).spec.members] == ["x", "x"]

    def test_an_empty_section_is_the_same_as_none(self) -> None:
        assert load(SMALL + "hosts:\ntls:\n").spec == load(SMALL).spec


class TestProblems:
    def test_all_problems_are_reported_at_once_with_line_and_column(self) -> None:
        told = problems(
            "name: Prod\n"
            "etcd:\n"
            "  version: 3.10\n"
            "  source: whel\n"
            "  optoins: {}\n"
            "hosts:\n"
            "  ssh: {port: 70000, host-keys: none}\n"
            "  paths: {data: /var/lib}\n"
            "  service: {settings: {ExecStart: /bin/true}}\n"
            "tls: {lifetime: {leaf: 1 yaer}}\n"
            "members:\n"
            "  - {name: a, host: 10.0.0.300}\n"
            "  - {name: b}\n"
            "  - name: c\n"
            "    host: 192.0.2.3\n"
            "    listen-client-urls: [https://db:2379, nonsense]\n"
            "    options: {name: c}\n"
            "  - nonsense\n"
            "name: again\n"
        )
        places = [line.split(" — ")[0].removeprefix("cluster.yaml:") for line in told]
        assert places == [
            "1:1 name",
            "3:3 etcd.version",
            "4:3 etcd.source.whel",
            "5:3 etcd.optoins",
            "7:9 hosts.ssh.port",
            "7:22 hosts.ssh.host-keys",
            "8:11 hosts.paths.data",
            "9:24 hosts.service.settings.ExecStart",
            "10:18 tls.lifetime.leaf",
            "12:15 members[0].host",
            "13:5 members[1].host",
            "16:26 members[2].listen-client-urls[0]",
            "16:43 members[2].listen-client-urls[1]",
            "17:15 members[2].options.name",
            "18:5 members[3]",
            "19:1 name",
        ]

    @pytest.mark.parametrize(
        ("text", "said"),
        [
            ("", "is empty"),
            ("# only a comment\n", "is empty"),
            ("- a\n- b\n", "is not a cluster file"),
            ("just words", "is not a cluster file"),
        ],
    )
    def test_an_empty_file_is_refused_with_the_command_that_creates_one(
        self, text: str, said: str
    ) -> None:
        with pytest.raises(SpecError, match=said) as caught:
            load(text)
        assert "etcdpilot init" in caught.value.remedy

    @pytest.mark.parametrize(
        ("text", "place", "said"),
        [
            ("name: a\n\tmembers: []", "2:1", "spaces"),
            ("name: [a", "1:7", "[ that opens here is not closed"),
            ("name: 'a\nb: c", "1:7", "quote ' that opens here is not closed"),
            ("name: a: b", "1:8", "in quotes"),
            ("name: a\netcd\ntls: {}", "2:1", "no colon"),
            ("members:\n  - a\n - b", "3:2", "indentation"),
            ("name: @a", "1:7", "cannot begin with @"),
            ("name: a\n---\nname: b", "2:1", "second document"),
            ("name: \x00", "1:7", "control character"),
            ("name: \x1b[31m", "1:7", "control character"),
            ("name: \ud800", "1:7", "broken Unicode"),
            ("name: *nothing", "1:7", "is not defined before this place"),
            ("<<: a", "1:5", "needs a mapping"),
            ("? [a]\n: b", "1:3", "one word"),
            ("a: " + "[" * 200, "1:24", "levels deep"),
            ("a: &a [*a]", "1:8", "levels deep"),
            ("x" * (2**20 + 1), "1:1", "longer than"),
        ],
    )
    def test_invalid_yaml_is_reported_as_one_problem_with_its_line(
        self, text: str, place: str, said: str
    ) -> None:
        (told,) = problems(text)
        assert told.startswith(f"cluster.yaml:{place} ") and said in told

    def test_deep_nesting_is_reported_as_a_problem(self) -> None:
        (told,) = problems("a: " + "[" * 5000)
        assert told.startswith("cluster.yaml:1:") and "nested more than 20 levels deep" in told

    def test_both_yaml_loaders_report_the_same_problems(self, monkeypatch) -> None:
        wrong = (
            "name: [a",
            "name: a: b",
            "name: 'a",
            "members:\n  - a\n - b",
            "name: a\netcd\ntls: {}",
            "a: ]",
        )
        told = [problems(text) for text in wrong]
        monkeypatch.setattr(yamltree, "LOADER", yaml.SafeLoader)
        assert [problems(text) for text in wrong] == told

    def test_yaml_aliases_that_expand_without_limit_are_refused(self) -> None:
        bomb = "a0: &a0 [x, x, x, x, x, x, x, x, x]\n"
        bomb += "".join(f"a{n}: &a{n} [{', '.join([f'*a{n - 1}'] * 9)}]\n" for n in range(1, 30))
        (told,) = problems(bomb)  # would never return if it expanded 9 to the power of 30 values
        assert "aliases" in told

    def test_a_duplicate_key_is_reported_with_both_lines(self) -> None:
        told = problems(SMALL + "name: x\n" + "tls: {mode: off, mode: mutual}\n")
        assert [line.split(" — ")[0] for line in told] == [
            "cluster.yaml:7:1 name",
            "cluster.yaml:8:18 tls.mode",
        ]
        assert "first at 1:1" in told[0]

    def test_an_unreadable_file_is_reported_without_a_traceback(self, tmp_path: Path) -> None:
        (tmp_path / "binary").write_bytes(b"\xff\xfe\x00")
        for name, said in (
            ("missing.yaml", "No such file"),
            ("binary", "not UTF-16"),
            (".", "directory"),
        ):
            with pytest.raises(SpecError) as caught:
                load_file(tmp_path / name)
            assert said in caught.value.why

    @pytest.mark.parametrize(
        ("key", "said"),
        [
            ("member: []", "Did you mean members?"),
            ("nodes: []", "use members"),
            ("version: 3.5.30", "use etcd.version"),
            ("tls: {host_keys: x}", "Known: mode"),
            ("hosts: {ssh: {host_keys: strict}}", "Did you mean host-keys?"),
            ("hosts: {ssh: {host-keys: accept_new}}", "Did you mean accept-new?"),
            ("hosts: {paths: {tls: /x}}", "use tls.directory"),
            ("tls: {key: rsa-1024}", "is not one of ecdsa-p256"),
            ("hosts: {service: {sandbox: ja}}", "should be true or false, not 'ja'"),
            ("backup: [a]", "should be a mapping of keys to values, not a list"),
            ("hosts: {service: {settings: {Environment: A=b}}}", "use etcd.options"),
            ("hosts: {service: {settings: {After: x}}}", "[Service] section"),
            ("hosts: {service: {settings: {limit_nofile: 1}}}", "LimitNOFILE"),
        ],
    )
    def test_a_misspelled_key_or_value_gets_a_suggestion(self, key: str, said: str) -> None:
        assert any(said in line for line in problems(f"{SMALL}{key}\n"))


def test_provided_certificates_may_be_in_another_directory() -> None:
    roles = ("server-cert", "server-key", "client-ca", "operator-cert", "operator-key")
    given = ", ".join(f"{role}: ../pki/{role}.pem" for role in roles)
    loaded = load(
        f"{HEAD}tls: {{certificates: given, given: {{{given}}}}}\n{THREE}",
        "cluster.yaml",
        "/srv/files",
    )
    assert loaded.spec.tls.issuer.provided_files is not None
    assert loaded.spec.tls.issuer.provided_files.client_ca == "/srv/pki/client-ca.pem"


def keeping(policy: str) -> str:
    return f"{SMALL}backup: {{store: file:///srv/backups, keep: {{{policy}}}}}\n"


@pytest.mark.parametrize(
    "source", ["{package: etcd-server}", "{archive: /srv/etcd.tar.gz, sha256: published}"]
)
def test_a_downloaded_etcd_needs_a_version_for_local_members_too(source: str) -> None:
    text = (
        f"name: dev\netcd: {{source: {source}}}\nhosts: {{kind: local}}\nmembers: [{{name: a}}]\n"
    )
    (problem,) = problems(text)
    assert "etcd.version — is missing" in problem


class TestNumbersOfBackups:
    def test_the_number_of_backups_is_not_limited_like_a_port(self) -> None:
        backup = load(keeping("last: 70000")).spec.backup
        assert backup is not None and backup.keep is not None and backup.keep.last == 70000

    @pytest.mark.parametrize("count", ["0", "-2", "many"])
    def test_a_wrong_number_of_backups_is_not_called_a_port(self, count: str) -> None:
        (problem,) = problems(keeping(f"daily: {count}"))
        assert f"'{count}' is not a number of backups" in problem


class TestWhatDoesNotGoTogether:
    def test_a_digest_published_over_plain_http_is_refused_with_its_line(self) -> None:
        source = "{archive: 'http://m.example/v{version}/etcd.tar.gz', sha256: published}"
        (told,) = problems(SMALL.replace("{directory: /opt/etcd}", source))
        line = next(
            number for number, text in enumerate(SMALL.splitlines(), 1) if "source:" in text
        )
        assert (
            told.startswith(f"cluster.yaml:{line}:")
            and " etcd.source.sha256 — " in told
            and "use https" in told
        )

    @pytest.mark.parametrize(
        ("entry", "said"),
        [
            (
                "{name: a, host: h, listen-client-urls: ['https://db-1:2379']}",
                "etcd listens on IP addresses only",
            ),
            (
                "{name: a, host: h, listen-peer-urls: ['https://db-1:2380']}",
                "etcd listens on IP addresses only",
            ),
            (
                "{name: a, host: h, advertise-client-urls: ['https://0.0.0.0:2379']}",
                "not an address to connect to",
            ),
            (
                "{name: a, host: h, advertise-peer-urls: ['https://[::]:2380']}",
                "not an address to connect to",
            ),
            (
                "{name: a, host: h, advertise-client-urls: ['https://127.0.0.1:2379']}",
                "loopback address",
            ),
            (
                "{name: a, host: h, listen-client-urls: ['http://192.0.2.1:2379']}",
                "without a certificate",
            ),
            ("{name: a, host: h, listen-peer-urls: ['http://127.0.0.1:2380']}", "is not encrypted"),
            ("{name: a, host: h, listen-peer-urls: ['https://::1:2380']}", "brackets"),
            ("{name: a, host: h, listen-peer-urls: ['https://192.0.2.1']}", "a host and a port"),
            ("{name: a, host: h, listen-peer-urls: ['https://192.0.2.1:2380/x']}", "nothing more"),
            ("{name: a, host: h, listen-peer-urls: ['192.0.2.1:2380']}", "must begin with"),
            ("{name: a, host: h, client-port: 2380}", "already used by members[0]"),
            (
                "{name: a, host: h, address: 192.0.2.1, interface: eth0}",
                "keep address or interface",
            ),
            ("{name: a, host: 0.0.0.0}", "not the address of one host"),
            ("{name: a, host: 010.0.0.1}", "no leading zeros"),
            ("{name: a, host: h, paths: {data: /etc/etcd}}", "inside the data directory"),
            (
                "{name: a, host: h, paths: {config: /var/lib/etcd/conf}}",
                "inside the data directory",
            ),
            ("{name: a, host: h, paths: {data: /etc}}", "belongs to the system"),
            ("{name: a, host: h, paths: {data: /proc/1}}", "belongs to the system"),
            ("{name: a, host: h, retire: 0}", "ID 0"),
        ],
    )
    def test_a_member_that_could_not_start_or_be_reached_is_refused(
        self, entry: str, said: str
    ) -> None:
        assert any(said in line for line in problems(with_member(entry))), problems(
            with_member(entry)
        )

    @pytest.mark.parametrize("schedule", ["0h", "5000000y", "sometimes"])
    def test_an_impossible_schedule_for_backups_is_refused(self, schedule: str) -> None:
        (told,) = problems(f"{SMALL}backup: {{schedule: {schedule}}}\n")
        assert f"'{schedule}' is not a valid schedule" in told

    def test_https_urls_without_certificates_are_refused(self) -> None:
        entry = "{name: a, host: h, listen-client-urls: ['https://192.0.2.1:2379']}"
        assert any(
            "tls.mode is off" in line for line in problems(with_member(entry, "tls: {mode: off}\n"))
        )

    def test_two_members_cannot_share_a_name_a_host_or_a_url(self) -> None:
        told = problems(f"{HEAD}members:\n  - {{name: a, host: h}}\n  - {{name: a, host: h}}\n")
        assert sorted(line.split(" ")[1].split("].")[1] for line in told) == [
            "advertise-client-urls[0]",
            "advertise-peer-urls[0]",
            "host",
            "name",
        ]

    def test_members_may_share_an_ssh_address_with_different_ports(self) -> None:
        text = f"""{HEAD}members:
  - {{name: a, host: 127.0.0.1, address: 192.0.2.1, ssh: {{port: 2201}}}}
  - {{name: b, host: 127.0.0.1, address: 192.0.2.2, ssh: {{port: 2202}}}}
  - {{name: c, host: 127.0.0.1, address: 192.0.2.3, ssh: {{port: 2203}}}}
"""
        assert len(load(text).spec.members) == 3

    def test_local_members_cannot_share_a_port(self) -> None:
        text = (
            "name: dev\nhosts: {kind: local}\nmembers: [{name: a}, {name: b, client-port: 2380}]\n"
        )
        assert any("already used by members[0]" in line for line in problems(text))

    def test_the_election_timeout_must_be_at_least_five_heartbeats(self) -> None:
        told = problems(SMALL.replace("}}\n", "}, options: {heartbeat-interval: 500}}\n", 1))
        assert told[0].startswith("cluster.yaml:2:") and "at least five times" in told[0]

    def test_timers_must_be_the_same_on_all_members(self) -> None:
        text = SMALL.replace("192.0.2.12}", "192.0.2.12, options: {election-timeout: 2000}}")
        assert any("same on all members" in line for line in problems(text))

    def test_remote_hosts_need_a_version_and_an_archive_needs_its_digest(self) -> None:
        told = " ".join(problems("name: x\n" + THREE))
        assert "etcd.version — is missing" in told
        told = " ".join(problems(SMALL.replace("{directory: /opt/etcd}", "{archive: /opt/e.tgz}")))
        assert "needed to verify the archive" in told

    def test_a_second_source_or_bootstrap_method_is_refused(self) -> None:
        assert (
            "keep only one source"
            in problems(
                SMALL.replace("{directory: /opt/etcd}", "{directory: /opt/e, wheel: true}")
            )[0]
        )
        both = "bootstrap: {dns: {domain: example.com}, discovery: {url: 'https://d.example/x'}}\n"
        assert "keep one" in problems(SMALL + both)[0]

    def test_discovery_by_url_is_refused_for_etcd_3_7(self) -> None:
        discovery = "bootstrap: {discovery: {endpoints: ['https://192.0.2.99:2379'], token: abc}}\n"
        assert load(SMALL + discovery).spec.bootstrap.__class__ is Discovery
        by_url = "bootstrap: {discovery: {url: 'https://d.example/x'}}\n"
        assert load(SMALL + by_url).spec.bootstrap.__class__ is Discovery
        assert (
            "does not work with etcd 3.7.1; use endpoints"
            in problems(SMALL.replace("3.5.30", "3.7.1") + by_url)[0]
        )

    def test_the_certificates_for_discovery_are_relative_to_the_cluster_file(self) -> None:
        place = "endpoints: ['https://192.0.2.99:2379']"
        said = load(
            SMALL
            + f"bootstrap: {{discovery: {{{place}, cacert: ca.pem, cert: c.pem, key: ~/k.pem}}}}\n"
        ).spec
        assert isinstance(said.bootstrap, Discovery)
        assert said.bootstrap.cacert.endswith("/ca.pem") and said.bootstrap.cacert.startswith("/")
        assert said.bootstrap.key == str(Path("~/k.pem").expanduser())
        [alone] = problems(SMALL + f"bootstrap: {{discovery: {{{place}, cert: c.pem}}}}\n")
        assert "write both cert and key" in alone
        [service] = problems(
            SMALL
            + "bootstrap: {discovery: {url: 'https://d.example/x', cert: c.pem, key: k.pem}}\n"
        )
        assert "only be used with endpoints" in service

    def test_one_certificate_for_all_purposes_needs_a_single_ca(self) -> None:
        files = "tls: {files: {server-cert: a.pem, server-key: a.key, peer-cert: a.pem, peer-key: a.key}}\n"
        assert all("authorities to single" in line for line in problems(SMALL + files))
        assert (
            load(
                SMALL + files.replace("{files", "{authorities: single, files")
            ).spec.tls.files.peer_cert
            == "a.pem"
        )

    def test_conflicting_names_of_certificates_and_files_are_refused(
        self,
    ) -> None:
        assert (
            "is already used for server-cert"
            in problems(SMALL + "tls: {files: {server-key: server.crt}}\n")[0]
        )
        assert (
            "same name as its CA"
            in problems(SMALL + "tls: {authority-name: etcd, subject: {CN: etcd}}\n")[0]
        )
        assert "two letters" in problems(SMALL + "tls: {subject: {C: China}}\n")[0]


class TestOptions:
    @pytest.mark.parametrize(
        ("version", "option", "said"),
        [
            ("3.6.14", "enable-v2: true", "was removed in etcd 3.6"),
            ("3.5.30", "feature-gates: CompactHashCheck=true", "exists from etcd 3.6.0 on"),
            (
                "3.7.1",
                "experimental-compact-hash-check-enabled: true",
                "write feature-gates: CompactHashCheck=true",
            ),
            ("3.5.30", "ETCD_SNAPSHOT_COUNT: 5", "write snapshot-count"),
            ("3.5.30", "snapshotcount: 5", "did you mean snapshot-count?"),
            ("3.5.30", "snapshot-count: many", "write a whole number"),
            ("3.5.30", "heartbeat-interval: fast", "write a time"),
            ("3.5.30", "initial-cluster: a=b", "use members"),
            ("3.5.30", "force-new-cluster: true", "removes all other members"),
            ("3.5.30", "wal-dir: /srv/wal", "hosts.paths.wal"),
        ],
    )
    def test_an_option_that_the_release_lacks_is_refused_with_its_replacement(
        self, version: str, option: str, said: str
    ) -> None:
        etcd = f"etcd: {{version: {version}, source: wheel, options: {{{option}}}}}\n"
        (told,) = problems("name: prod\n" + etcd + THREE)
        assert told.startswith("cluster.yaml:2:") and said in told

    def test_sizes_and_durations_are_converted_to_the_form_of_etcd(self) -> None:
        options = "quota-backend-bytes: 8GiB, heartbeat-interval: 50ms, listen-metrics-urls: ['http://127.0.0.1:2381']"
        text = (
            f"name: prod\netcd: {{version: 3.5.30, source: wheel, options: {{{options}}}}}\n{THREE}"
        )
        assert dict(load(text).spec.members[0].options) == {
            "quota-backend-bytes": "8589934592",
            "heartbeat-interval": "50",
            "listen-metrics-urls": "http://127.0.0.1:2381",
        }


class TestWarnings:
    def test_a_good_file_has_no_warnings(self) -> None:
        assert [
            warning for warning in warnings(SMALL) if not warning.startswith("etcd.version")
        ] == []

    @pytest.mark.parametrize(
        ("count", "said"),
        [
            (1, ""),
            (2, "tolerate no failure"),
            (3, ""),
            (4, "use an odd number"),
            (5, ""),
            (7, ""),
            (9, "slow down every write"),
        ],
    )
    def test_an_even_or_large_number_of_members_gets_a_warning(self, count: int, said: str) -> None:
        text = (
            HEAD
            + "members:\n"
            + "".join(f"  - {{name: m{n}, host: 192.0.2.{n + 1}}}\n" for n in range(count))
        )
        told = [warning for warning in warnings(text) if warning.startswith("members ")]
        assert bool(told) == bool(said) and all(said in warning for warning in told)

    @pytest.mark.parametrize(
        ("more", "said"),
        [
            ("tls: {mode: off, key: rsa-2048}\n", "key has no effect while tls.mode is off"),
            ("tls: {mode: off}\n", "can read and write all data"),
            ("tls: {lifetime: {ca: 1y, leaf: 2y}}\n", "valid longer than their CA"),
            ("hosts: {service: {settings: {Restart: always}}}\n", "restarted in a loop"),
            ("hosts: {service: {user: root}}\n", "does not need root"),
            ("hosts: {paths: {data: /tmp/etcd}}\n", "emptied when the machine restarts"),
            ("tls: {profile: shared}\n", "to act as any member"),
            ("tls: {authorities: single}\n", "accepted on the peer ports"),
            ("tls: {loopback: http}\n", "no http listener on loopback"),
        ],
    )
    def test_unwise_settings_are_accepted_with_a_warning(self, more: str, said: str) -> None:
        assert any(
            said in warning for warning in warnings((SMALL + more).replace("192.0.2.12", "db-2"))
        )


class TestTheFilledInDocument:
    def test_a_cached_file_needs_neither_pydantic_nor_unused_sections(self, tmp_path, monkeypatch):
        """Importing pydantic alone takes longer than a whole `etcdpilot status` may."""
        monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path))
        checked_file_cache.keep(SMALL, tmp_path, load(SMALL))
        probe = (
            "import sys, pathlib; from etcdpilot.clusterfile import checked_file_cache as cache, write; "
            "assert cache.recall(sys.argv[1], pathlib.Path(sys.argv[2])); print(*sys.modules)"
        )
        modules = subprocess.check_output([sys.executable, "-c", probe, SMALL, tmp_path], text=True)
        slow = {"pydantic", "yaml", "ruamel", "cryptography", "grpc", "etcdpilot.model.spec.users"}
        assert not slow & set(modules.split())

    def test_the_backup_section_gets_its_defaults_and_absolute_paths(self) -> None:
        text = (
            SMALL
            + "backup: {store: s3://b/etcd, endpoint: https://h:1, credentials-file: s3.ini, schedule: 6h}\n"
        )
        said = load(text, "cluster.yaml", "/srv").spec.backup
        assert said is not None and said.keep is None and said.schedule == "6h"
        assert dict(said.options) == {"endpoint": "https://h:1", "credentials-file": "/srv/s3.ini"}
        assert (said.on_members.directory, said.on_members.schedule) == ("", "daily")
        written = load(text.replace("6h}", "6h, on-members: true}")).spec.backup.on_members
        assert (written.schedule, written.keep, written.months) == ("6h", 7, 12)
        assert load(SMALL).spec.backup is None
