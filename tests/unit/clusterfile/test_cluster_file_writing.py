"""The cluster files that `init` and `up` write, the examples, and the JSON schema."""

from __future__ import annotations

import json
import subprocess
import sys
from pathlib import Path

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from etcdpilot.clusterfile.load import Loaded, load
from etcdpilot.clusterfile.schema_document import json_schema
from etcdpilot.clusterfile.write import LocalMember, init_file, local_file
from etcdpilot.libs.identifiers import cluster_id, member_id
from etcdpilot.model.addresses import MemberUrl
from etcdpilot.model.errors import SpecError
from etcdpilot.model.spec.cluster_spec import (
    Automatic,
    Directory,
    HostKeys,
    HostKind,
    Profile,
    ServiceStyle,
    TlsMode,
)
from lab.support.extent import examples
from lab.support.paths import ROOT
from tests.support.cluster_files import load_file

EXAMPLES = ROOT / "examples"


def example(name: str) -> Loaded:
    return load_file(EXAMPLES / f"{name}.yaml")


class TestInit:
    def test_init_with_three_hosts_writes_a_complete_valid_file(self) -> None:
        text = init_file(["192.0.2.10", "192.0.2.11", "192.0.2.12"], version="3.6.18")
        spec = load(text).spec
        assert (spec.name, str(spec.version), spec.kind) == ("prod", "3.6.18", HostKind.SSH)
        assert [member.name for member in spec.members] == ["etcd-0", "etcd-1", "etcd-2"]
        assert isinstance(spec.source, Automatic)
        assert all(len(line) <= 80 for line in text.splitlines()), "it fits into a terminal"

    def test_a_host_argument_may_contain_a_user_a_port_and_a_name(self) -> None:
        hosts = [
            "root@192.0.2.10:2222",
            "db=192.0.2.11",
            "me@[fd00::10]:22",
            "v6=fd00::11",
            "db-9.example.com",
        ]
        first, second, third, fourth, fifth = load(init_file(hosts, version="3.5.30")).spec.members
        assert (first.host, first.ssh.user, first.ssh.port) == ("192.0.2.10", "root", 2222)
        assert (second.name, second.host, second.ssh.user) == ("db", "192.0.2.11", "")
        assert (third.host, third.ssh.user, third.ssh.port) == ("fd00::10", "me", 22)
        assert (fourth.name, fourth.host) == ("v6", "fd00::11")
        assert (fifth.name, fifth.host) == ("etcd-4", "db-9.example.com")

    def test_every_option_of_init_is_written_into_the_file(self) -> None:
        text = init_file(
            ["h1"], name="prod", version="v3.5.30", etcd_dir="/my own/etcd:", user="admin",
            identity="~/keys/id", accept_new=True,
        )  # fmt: skip
        spec = load(text).spec
        ssh = spec.members[0].ssh
        assert (spec.name, spec.source) == ("prod", Directory("/my own/etcd:"))
        assert (ssh.user, ssh.host_keys) == ("admin", HostKeys.ACCEPT_NEW)
        assert ssh.identity == str(Path("~/keys/id").expanduser())

    def test_all_wrong_arguments_are_reported_at_once(self) -> None:
        with pytest.raises(SpecError) as caught:
            init_file(
                ["$(id)", "h:99999", "a=", "=h", "@h", "h2:", "x", "x", "-oProxy"],
                version="3.5",
                name="A B",
                user="r;",
            )
        for said in (
            "$(id)",
            "99999",
            "'a='",
            "'=h'",
            "'@h'",
            "'h2:'",
            "the host x",
            "-oProxy",
            "--etcd-version",
            "--name",
            "--ssh-user",
        ):
            assert said in caught.value.why

    def test_init_without_a_host_shows_an_example(self) -> None:
        with pytest.raises(SpecError, match="at least one host"):
            init_file([], version="3.5.30")

    @settings(max_examples=examples(100), deadline=None)
    @given(st.text(max_size=20), st.text(max_size=10))
    def test_init_writes_a_valid_file_or_refuses_its_arguments(self, host: str, name: str) -> None:
        try:
            text = init_file([host], version="3.5.30", name=name)
        except SpecError:
            return
        assert load(text).spec.name == name


class TestUp:
    MEMBERS = (
        LocalMember("etcd-0", 2379, 2380),
        LocalMember("etcd-1", 2381, 2382),
        LocalMember("etcd-2", 2383, 2384),
    )

    def test_up_writes_a_valid_file_with_the_ports_of_its_members(self) -> None:
        spec = load(local_file("dev", self.MEMBERS), folder="/srv/dev").spec
        assert (spec.name, spec.kind, spec.version, spec.source) == (
            "dev",
            HostKind.LOCAL,
            None,
            Automatic(),
        )
        assert [MemberUrl.parse(member.advertise_peer_urls[0]).port for member in spec.members] == [
            2380,
            2382,
            2384,
        ]
        assert dict(spec.members[0].options)["election-timeout"] == "300"

    def test_every_option_of_up_is_written_into_the_file(self) -> None:
        text = local_file(
            "dev",
            [LocalMember("a", 1, 2, "::1")],
            version="3.4.23",
            etcd_dir="/a folder/bin",
            tls=False,
            timers="default",
            options={"enable-v2": "true"},
        )
        spec = load(text, folder="/srv").spec
        assert (str(spec.version), spec.source) == ("3.4.23", Directory("/a folder/bin"))
        assert (spec.tls.mode, spec.timers) == (TlsMode.OFF, "default")
        assert spec.members[0].advertise_client_urls == ("http://[::1]:1",)
        assert dict(spec.members[0].options) == {"pre-vote": "true", "enable-v2": "true"}

    def test_a_wrong_argument_is_reported(self) -> None:
        with pytest.raises(SpecError, match="NAME"):
            local_file("../x", self.MEMBERS)
        with pytest.raises(SpecError, match="at least 1"):
            local_file("dev", [])
        with pytest.raises(SpecError, match="--port"):
            local_file("dev", [LocalMember("a", 0, 70000)])

    def test_writing_a_cluster_file_needs_no_yaml_library(self) -> None:
        modules = "('yaml', 'ruamel', 'pydantic')"
        probe = f"import sys, etcdpilot.clusterfile.write; print([m for m in {modules} if m in sys.modules])"
        ran = subprocess.run(
            [sys.executable, "-c", probe], capture_output=True, text=True, check=True
        )
        assert ran.stdout.strip() == "[]"


class TestExamples:
    @pytest.mark.parametrize("path", sorted(EXAMPLES.glob("*.yaml")), ids=lambda path: path.stem)
    def test_every_example_is_valid_and_begins_with_a_description(self, path: Path) -> None:
        assert path.read_text().startswith("# ")
        assert len(load_file(path).spec.members) in (1, 3)

    def test_the_example_with_one_shared_certificate_is_read_correctly(self) -> None:
        spec = example("kubernetes-one-certificate").spec
        member = spec.members[0]
        assert (spec.tls.profile, spec.tls.single_authority) == (Profile.SHARED, True)
        assert spec.tls.files.server_cert == spec.tls.files.peer_cert == "kubernetes.pem"
        assert spec.tls.authority_name != spec.tls.subject.common_name == "kubernetes"
        assert (member.service.style, member.service.working_directory) == (
            ServiceStyle.FLAGS,
            "/var/lib/etcd",
        )
        assert member.listen_client_urls == (
            "https://198.51.100.201:2379",
            "https://127.0.0.1:2379",
        )
        assert dict(member.service.settings)["LimitNOFILE"] == "65536"

    def test_the_example_app_directory_uses_http_only_on_loopback(self) -> None:
        loaded = example("app-directory")
        member = loaded.spec.members[0]
        assert member.listen_client_urls == ("https://198.51.100.55:2379", "http://127.0.0.1:2379")
        assert member.advertise_client_urls == ("https://198.51.100.55:2379",)
        assert (member.paths.data, member.paths.tls) == ("/app/etcddata", "/app/etcd/ssl")
        assert (loaded.spec.tls.extra_names, loaded.spec.tls.loopback_names) == (
            ("localhost",),
            False,
        )
        assert any("root" in warning.what for warning in loaded.warnings)

    def test_the_example_with_plain_http_gets_a_warning(self) -> None:
        loaded = example("plain-http-static")
        assert loaded.spec.tls.mode is TlsMode.OFF
        assert loaded.spec.members[2].advertise_peer_urls == ("http://192.0.2.12:2380",)
        assert any("can read and write all data" in warning.what for warning in loaded.warnings)

    def test_the_example_with_certificates_per_host_is_read_correctly(self) -> None:
        loaded = example("certificates-per-host")
        member = loaded.spec.members[0]
        assert member.listen_client_urls == ("https://203.0.113.100:2379",)
        assert (member.extra_names, member.addresses) == (("master-100",), ("203.0.113.100",))
        assert dict(member.service.settings)["TimeoutStartSec"] == "0"
        assert (member.paths.env_file, loaded.spec.tls.client_file) == ("/etc/etcd.env", "client")
        assert any("restarted in a loop" in warning.what for warning in loaded.warnings)

    def test_the_example_with_an_environment_file_is_read_correctly(self) -> None:
        spec = example("env-file").spec
        assert spec.members[0].service.style is ServiceStyle.MIXED
        assert spec.members[0].paths.env_file == "/etc/etcd/etcd.conf"
        assert (spec.tls.authority_lifetime.days, spec.tls.extra_names) == (3650, ("127.0.0.1",))
        assert spec.tls.subject.parts == (
            ("C", "CN"),
            ("ST", "JiangSu"),
            ("L", "NanTong"),
            ("O", "k8s"),
            ("OU", "System"),
        )

    def test_the_example_with_two_ports_gives_the_published_ids(
        self,
    ) -> None:
        spec = example("one-member-two-ports").spec
        identity = member_id(spec.members[0].advertise_peer_urls, spec.token)
        assert (identity, cluster_id([identity])) == (10276657743932975437, 14841639068965178418)


class TestSchema:
    def test_the_schema_refuses_unknown_keys(self) -> None:
        schema = json.loads(json.dumps(json_schema()))
        assert schema["required"] == ["name"]
        assert schema["anyOf"] == [{"required": ["members"]}, {"required": ["access"]}]
        assert all(
            section["additionalProperties"] is False
            for section in (schema, *schema["$defs"].values())
        )

    def test_the_schema_describes_every_key_that_is_not_obvious(self) -> None:
        schema = json_schema()
        undescribed = [
            f"{name}.{key}"
            for name, section in schema["$defs"].items()
            for key, value in section["properties"].items()
            if "description" not in value
            and not any(form in str(value) for form in ("$ref", "pattern"))
        ]
        assert set(undescribed) <= {
            "BootstrapSection.static",
            "DiscoverySection.url",
            "DiscoverySection.token",
        } | {
            f"TlsFilesSection.{key}" for key in schema["$defs"]["TlsFilesSection"]["properties"]
        } | {f"KeepSection.{key}" for key in schema["$defs"]["KeepSection"]["properties"]}

    def test_the_schema_accepts_the_short_forms_of_source_and_bootstrap(self) -> None:
        schema = json_schema()
        assert schema["properties"]["bootstrap"]["anyOf"][0] == {"enum": ["static"]}
        assert schema["$defs"]["EtcdSection"]["properties"]["source"]["anyOf"][0] == {
            "enum": ["wheel", "found"]
        }
