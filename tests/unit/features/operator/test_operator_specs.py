"""The spec of an EtcdCluster becomes a cluster file, and reaches nothing outside its namespace."""

from __future__ import annotations

import subprocess
import sys
from collections.abc import Iterator
from typing import Any, get_args

import pytest
import yaml
from pydantic import BaseModel

from etcdpilot.clusterfile import fields
from etcdpilot.clusterfile.load import load
from etcdpilot.clusterfile.resource import ALLOWED, file_text, other_problems
from etcdpilot.clusterfile.schema import ClusterFile
from etcdpilot.features.operator.requests import read_request
from etcdpilot.features.operator.workers import inherited
from etcdpilot.model.errors import SpecError
from etcdpilot.model.spec.cluster_spec import ClusterSpec
from etcdpilot.model.spec.resources import ResourceName
from lab.support.paths import ROOT

NAME = ResourceName("shop", "demo")
PLAIN = {"members": 3, "etcd": {"version": "3.6.18"}}
STORE = {"store": "s3://bucket/etcd", "secret": "backups"}


def cluster_of(**spec: Any) -> ClusterSpec:
    resource = {"metadata": {"uid": "0a-1b", "generation": 4}, "spec": PLAIN | spec}
    return load(file_text(resource, NAME, "example.com/etcdpilot:1")).spec


def refused(**spec: Any) -> list[str]:
    with pytest.raises(SpecError) as raised:
        cluster_of(**spec)
    return [each.path for each in raised.value.problems]


def test_the_example_is_three_members_with_tls_in_the_namespace_of_the_resource():
    example = yaml.safe_load((ROOT / "examples/kubernetes/cluster.yaml").read_text())
    cluster = cluster_of(**example["spec"])
    assert (cluster.name, cluster.pods.namespace, cluster.encrypted) == ("demo", "shop", True)
    assert sorted(cluster.names) == ["etcd-0", "etcd-1", "etcd-2"]
    assert cluster.pods.tools_image == "example.com/etcdpilot:1"


def test_members_can_be_listed_with_settings_of_their_own():
    listed = [{"name": "a", "zone": "one"}, {"name": "b"}, {"name": "c"}]
    cluster = cluster_of(members=None, **{"member-list": listed})
    assert [(each.name, each.zone) for each in cluster.members][:2] == [("a", "one"), ("b", "")]
    assert refused(**{"member-list": listed}) == ["spec.members"]


@pytest.mark.parametrize("program", ["kube-apiserver", "patroni", "apisix", "other"])
def test_a_consumer_only_gets_a_secret_in_the_same_namespace(program):
    (consumer,) = cluster_of(consumers=[{"program": program}]).consumers
    assert (consumer.secret.pods.namespace, consumer.secret.workloads) == ("shop", ())


def test_off_means_off_although_kubectl_reads_it_as_false():
    assert not cluster_of(tls={"mode": False}).encrypted


def test_a_misspelt_key_is_named_with_the_right_one():
    with pytest.raises(SpecError) as raised:
        cluster_of(upkeep={"automatik": []})
    assert "spec.upkeep.automatik — is not allowed in an EtcdCluster; write automatic" in str(
        raised.value
    )


@pytest.mark.parametrize(
    ("spec", "path"),
    [
        ({"name": "other"}, "name"),
        ({"hosts": {"kind": "local"}}, "hosts.kind"),
        ({"hosts": {"ssh": {"identity": "key"}}}, "hosts.ssh"),
        ({"hosts": {"kubernetes": {"namespace": "other"}}}, "hosts.kubernetes.namespace"),
        ({"hosts": {"kubernetes": {"kubeconfig": "config"}}}, "hosts.kubernetes.kubeconfig"),
        ({"hosts": {"kubernetes": [{"image": "a"}]}}, "hosts.kubernetes"),
        ({"etcd": {"version": "3.6.18", "source": {"directory": "."}}}, "etcd.source"),
        ({"bootstrap": {"discovery": {"url": "https://example.com"}}}, "bootstrap"),
        ({"tls": {"signer": {"cert": "a", "key": "b"}}}, "tls.signer"),
        ({"tls": {"signer": {"cert": "a", "command": ["id"]}}}, "tls.signer"),
        ({"tls": {"given": {}}}, "tls.given"),
        ({"tls": {"authority-passphrase": True}}, "tls.authority-passphrase"),
        ({"upkeep": {"notify": {"command": "true"}}}, "upkeep.notify"),
        ({"consumers": [{"program": "other", "check": "true"}]}, "consumers[0].check"),
        ({"consumers": [{"program": "other", "namespace": "a"}]}, "consumers[0].namespace"),
        ({"auth": {"users": [{"name": "a", "password-file": "b"}]}}, "auth.users[0].password-file"),
        ({"backup": STORE | {"credentials-file": "a"}}, "backup.credentials-file"),
        ({"backup": STORE | {"store": "/srv/backups"}}, "backup.store"),
        ({"backup": STORE | {"store": "s3://a?endpoint=http://example.com"}}, "backup.store"),
        ({"backup": {"store": "s3://bucket"}}, "backup.secret"),
        ({"backup": STORE | {"endpoint": "http://localhost:9000"}}, "backup.endpoint"),
        ({"backup": STORE | {"endpoint": "http://[::1]:9000"}}, "backup.endpoint"),
        ({"backup": STORE | {"copy": "/srv/backups"}}, "backup.copy"),
        ({"backup": STORE | {"copy": STORE | {"store": "/srv"}}}, "backup.copy.store"),
        ({"backup": STORE | {"copy": {"store": "s3://other"}}}, "backup.copy.secret"),
        ({"members": 1000}, "members"),
    ],
)
def test_a_spec_cannot_name_files_commands_logins_or_other_namespaces(spec, path):
    assert refused(**spec) == [f"spec.{path}"]


def test_the_name_of_a_secret_cannot_lead_to_another_namespace():
    assert refused(backup=STORE | {"secret": "../other/backups"}) == ["backup.secret"]
    secrets = {"server": "other/{name}", "operator": "root"}
    assert refused(tls={"secrets": secrets}) == ["tls.secrets.server"]


def parts_of(annotation: Any) -> Iterator[Any]:
    yield annotation
    for each in get_args(annotation):
        yield from parts_of(each)


def checks_below(section: type[BaseModel], allowed: Any, path: str) -> Iterator[tuple[str, Any]]:
    """The functions that check each key that a spec may have."""
    known = {field.alias or name: field for name, field in section.model_fields.items()}
    for key in allowed or known:
        field = known["members" if key == "member-list" else key]
        below = allowed[key] if allowed else None
        for part in (*parts_of(field.annotation), *field.metadata):
            if isinstance(part, type) and issubclass(part, BaseModel) and key != "members":
                yield from checks_below(part, below, f"{path}{key}.")
            yield f"{path}{key}", getattr(part, "func", None)


def test_every_allowed_key_exists_and_none_is_a_path_or_a_command():
    """Also keys that are added later to a section that is allowed as a whole."""
    dangerous = (fields.local_file, fields.local_path, fields.given_path, fields.command_line)
    of_file = {key: below for key, below in ALLOWED.items() if key != "start"}
    checks = list(checks_below(ClusterFile, of_file, ""))
    assert ("backup.store", fields.store) in checks
    assert [path for path, check in checks if check in dangerous] == []


@pytest.mark.parametrize("source", ["--revision 31", "--at latest"])
def test_a_first_start_can_name_the_recorded_moment_that_its_advice_offers(source):
    assert list(other_problems(PLAIN | {"start": {"from": source}})) == []


@pytest.mark.parametrize(
    "source", ["../old.db", "/old.db", "latest --lost etcd-0", "--revision 3 --ignore-hash", 3]
)
def test_a_first_start_names_one_backup_and_never_a_path(source):
    with pytest.raises(SpecError) as raised:
        file_text({"spec": PLAIN | {"start": {"from": source}}}, NAME, "")
    assert [each.path for each in raised.value.problems] == ["spec.start.from"]


def test_a_round_gets_none_of_the_operators_credentials():
    own = ("AWS_SECRET_ACCESS_KEY", "AWS_ROLE_ARN", "ETCDPILOT_PASSWORD", "ETCDCTL_KEY", "HOME")
    assert list(inherited(dict.fromkeys(own, "x"))) == ["HOME"]


def test_a_request_is_written_like_the_command():
    request = read_request("recover quorum --lost etcd-1 --lost=etcd-2 --accept-data-loss # again")
    assert request.values("--lost") == ("etcd-1", "etcd-2") and request.has("--accept-data-loss")
    assert read_request(request.text) == request


def test_the_time_of_a_request_means_the_same_later_and_in_another_zone():
    assert read_request("restore --at 2026-01-31T15:05+01:00").text == (
        "restore --at 2026-01-31T14:05:00Z"
    )
    request = read_request("restore --at 10m --lost etcd-1")
    assert read_request(request.text) == request and request.moment.time is not None
    assert request.at_revision(7).text == "restore --revision 7 --lost etcd-1"


@pytest.mark.parametrize(
    "text",
    [
        "",
        "apply",
        "repair",
        "repair --accept-data-loss --rebuild",
        "backup save",
        "backup prune --old-cluster-ended --keep-last 1",
        "member replace",
        "member replace etcd-0 host",
        "restore",
        "restore /a/b.db",
        "restore ../a",
        "restore a --from b",
        "destroy --lost",
        "restore --at",
        "restore --at yesterday",
        "restore --revision 0",
        "restore --revision ²",
        "restore latest --at 10m",
        "restore --at 10m --revision 5",
    ],
)
def test_a_request_names_no_file_and_no_other_command(text):
    with pytest.raises(SpecError, match="cannot be read"):
        read_request(text)


CONFINED = """
import subprocess, sys
from pathlib import Path
from etcdpilot.features.operator.file_confinement import confine

own, other = Path(sys.argv[1], "own"), Path(sys.argv[1], "own-too")
confine(own, may_start_programs=False)
(own / "file").write_text("mine")
for attempt in (
    lambda: (own / ".." / other.name / "file").read_text(),
    lambda: (own / "file").rename(other / "file"),
    lambda: subprocess.run(["true"]),
):
    try:
        attempt()
    except PermissionError:
        print("refused")
"""


def test_a_round_can_use_its_own_folder_but_no_other_and_no_program(tmp_path):
    (tmp_path / "own-too").mkdir()
    (tmp_path / "own-too/file").write_text("theirs")
    said = subprocess.check_output([sys.executable, "-c", CONFINED, tmp_path], text=True)
    assert said.split() == ["refused"] * 3
    assert (tmp_path / "own-too/file").read_text() == "theirs"
