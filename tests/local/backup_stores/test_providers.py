"""Object stores as they are: locks, missing features, roles, and settings in the environment."""

from __future__ import annotations

import json
import socket
from collections.abc import Iterator
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest
from click.testing import CliRunner, Result
from cryptography.hazmat.primitives import serialization as pem
from cryptography.hazmat.primitives.asymmetric import rsa

from etcdpilot.backups import bucket_shelf, object_store
from etcdpilot.backups.catalogue import list_backups
from etcdpilot.backups.store_interface import AlreadyThere, NoBucket, StoreFailed, read_all
from etcdpilot.backups.store_urls import open_store
from etcdpilot.cli.main import main
from etcdpilot.console.results.backup_output import pruned_text
from etcdpilot.libs.snapshot.snapshot_values import RetentionPolicy
from etcdpilot.model.errors import SpecError
from etcdpilot.model.store_errors import StoreSilent
from etcdpilot.rendering.schedule import Job
from etcdpilot.workflows.backup.prune import prune
from etcdpilot.workflows.timers import systemd_timer
from lab.support.local.s3_server import S3Server
from tests.local.backup_stores.saving import manifest_of, needs_s3, save, store_on
from tests.local.cloud_mocks import ROLE_TOKEN, CloudMock, cloud_mock, error
from tests.support.cluster_files import load_file

EVERY_PROVIDER = pytest.mark.parametrize("cloud", ["s3", "gs", "az"], indirect=True)
KEYS = {"AWS_ACCESS_KEY_ID": "KEYOFTHESHELL", "AWS_SECRET_ACCESS_KEY": "secret"}
LAST = RetentionPolicy(last=1)


@pytest.fixture
def cloud(
    request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> Iterator[CloudMock]:
    monkeypatch.setenv("HOME", str(tmp_path))  # without a login of gcloud
    with cloud_mock(getattr(request, "param", "s3")) as mock:
        export(monkeypatch, mock.role_variables)
        yield mock


def export(monkeypatch: pytest.MonkeyPatch, variables: dict[str, str]) -> None:
    for name, value in variables.items():
        monkeypatch.setenv(name, value)


async def three_backups(store, folder: Path) -> list[str]:
    for second in range(3):
        assert await save(store, b"x" * 100, folder, second)
    return [manifest_of(b"x" * 100, second).name for second in range(3)]


async def test_a_bucket_with_object_lock_takes_backups_and_prune_leaves_locked_ones(
    cloud: CloudMock, tmp_path: Path
) -> None:
    cloud.has_object_lock = True
    store = store_on(cloud, tmp_path)
    expired, locked, newest = await three_backups(store, tmp_path)
    cloud.locked[f"etcd/{expired}.db"] = "2020-01-01T00:00:00.000Z"
    cloud.locked[f"etcd/{locked}.db"] = "2099-03-04T05:06:07.000Z"
    for delete in (False, True):
        pruned = await prune(store, "prod", LAST, tmp_path, delete=delete, every=True)
        assert [each.name for each in pruned.gone] == [expired]
        text = pruned_text(pruned, done=delete)
        assert f"keep  {locked}    locked until 2099-03-04 05:06:07 UTC" in text
        assert "only hides a backup" in text
    assert [each.name for each in (await list_backups(store, "prod")).backups] == [locked, newest]


@needs_s3
async def test_a_real_server_tells_until_when_it_locks_a_backup(
    s3: S3Server, tmp_path: Path
) -> None:
    s3.make_locked_bucket("locked", days=2)
    store = s3.store("locked")
    names = await three_backups(store, tmp_path)
    pruned = await prune(store, "prod", LAST, tmp_path, delete=True, every=True)
    assert not pruned.gone and len((await list_backups(store, "prod")).backups) == len(names)
    until = datetime.strptime(pruned.kept[-1].reasons[0], "locked until %Y-%m-%d %H:%M:%S UTC")
    assert until.replace(tzinfo=UTC) > datetime.now(UTC) + timedelta(days=1)


@pytest.mark.parametrize("cloud", ["gs", "az"], indirect=True)
async def test_prune_goes_on_after_a_backup_that_the_store_refuses_to_delete(
    cloud: CloudMock, tmp_path: Path
) -> None:
    store = store_on(cloud, tmp_path)
    free, locked, _ = await three_backups(store, tmp_path)
    cloud.locked[f"etcd/{locked}.db"] = "yes"
    pruned = await prune(store, "prod", LAST, tmp_path, delete=True, every=True)
    assert [each.name for each in pruned.gone] == [free] and not pruned.only_hidden
    assert pruned.kept[-1].reasons == ("locked by the store",)
    assert len((await list_backups(store, "prod")).backups) == 2


@pytest.mark.parametrize("conditions", ["refused", "ignored"])
async def test_a_store_without_conditional_writes_takes_backups_and_overwrites_none(
    cloud: CloudMock, tmp_path: Path, conditions: str
) -> None:
    cloud.conditions = conditions
    store = store_on(cloud, tmp_path)
    await three_backups(store, tmp_path)
    assert len((await list_backups(store, "prod")).backups) == 3
    await store.put("prod/a", b"first")
    with pytest.raises(AlreadyThere):
        await store.put("prod/a", b"second")
    assert await read_all(store, "prod/a") == b"first"


@EVERY_PROVIDER
async def test_without_keys_the_role_of_the_machine_is_used(cloud: CloudMock) -> None:
    await open_store(cloud.url, {"endpoint": cloud.endpoint}).put("prod/a", b"x")
    assert cloud.files == {"etcd/prod/a": b"x"} and ROLE_TOKEN in cloud.logins[-1]


@pytest.mark.parametrize("cloud", ["gs"], indirect=True)
async def test_the_key_of_a_service_account_signs_the_requests(
    cloud: CloudMock, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    key = rsa.generate_private_key(65537, 2048).private_bytes(
        pem.Encoding.PEM, pem.PrivateFormat.PKCS8, pem.NoEncryption()
    )
    account = {"type": "service_account", "client_email": "a@b.invalid", "private_key_id": "1"}
    file = tmp_path / "google.json"
    file.touch(0o600)
    file.write_text(json.dumps(account | {"private_key": key.decode()}))
    await open_store(cloud.url, {"endpoint": cloud.endpoint, "credentials-file": str(file)}).list()
    monkeypatch.setenv("GOOGLE_APPLICATION_CREDENTIALS", str(file))
    await open_store(cloud.url, {"endpoint": cloud.endpoint}).list()
    assert [each[:10] for each in cloud.logins] == ["Bearer eyJ"] * 2 and not cloud.role_requests


async def test_the_role_of_a_pod_is_used(
    cloud: CloudMock, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "token").write_text("of the pod")
    monkeypatch.setenv("AWS_EC2_METADATA_DISABLED", "true")
    monkeypatch.setenv("AWS_CONTAINER_CREDENTIALS_FULL_URI", f"{cloud.endpoint}/pod/credentials")
    monkeypatch.setenv("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", str(tmp_path / "token"))
    await open_store(cloud.url, {"endpoint": cloud.endpoint}).put("prod/a", b"x")
    assert ROLE_TOKEN in cloud.logins[-1]


@EVERY_PROVIDER
@pytest.mark.parametrize("service", ["has no role", "is silent"])
async def test_forgotten_keys_are_named_as_the_cause(
    cloud: CloudMock, monkeypatch: pytest.MonkeyPatch, service: str
) -> None:
    cloud.has_role = False
    with socket.create_server(("127.0.0.1", 0)) as silent:
        if service == "is silent":
            monkeypatch.setattr(object_store, "MACHINE_ROLE_WITHIN", timedelta(seconds=0.2))
            elsewhere = CloudMock("", f"http://127.0.0.1:{silent.getsockname()[1]}")
            export(monkeypatch, elsewhere.role_variables)
        with pytest.raises(SpecError, match="There are no credentials for") as refused:
            await open_store(cloud.url, {"endpoint": cloud.endpoint}).list()
    assert "No keys are set" in refused.value.why and "credentials-file" in refused.value.remedy
    assert not cloud.logins


@pytest.mark.parametrize(
    ("variables", "cause"),
    [
        ({"AWS_EC2_METADATA_DISABLED": "true"}, "forbids the role"),
        ({"AWS_ACCESS_KEY_ID": "id"}, "AWS_SECRET_ACCESS_KEY is empty or not set"),
        (dict.fromkeys(KEYS, ""), "AWS_ACCESS_KEY_ID is empty or not set"),
    ],
)
async def test_no_role_is_asked_for_if_that_is_forbidden_or_keys_are_incomplete(
    cloud: CloudMock, monkeypatch: pytest.MonkeyPatch, variables: dict[str, str], cause: str
) -> None:
    export(monkeypatch, variables)
    with pytest.raises(SpecError, match=cause):
        await open_store(cloud.url, {"endpoint": cloud.endpoint}).list()
    assert not cloud.role_requests


@pytest.mark.parametrize("name", ["AWS_ENDPOINT_URL", "AWS_ENDPOINT_URL_S3"])
async def test_endpoint_and_region_come_from_the_environment(
    cloud: CloudMock, monkeypatch: pytest.MonkeyPatch, name: str
) -> None:
    export(monkeypatch, KEYS | {name: cloud.endpoint, "AWS_DEFAULT_REGION": "eu-7"})
    await open_store(cloud.url).put("prod/a", b"x")
    assert "/eu-7/s3/" in cloud.logins[-1]
    monkeypatch.setenv(name, cloud.endpoint.removeprefix("http://"))
    with pytest.raises(SpecError, match="is not a URL"):
        await open_store(cloud.url).list()


async def test_the_cluster_file_wins_over_the_environment(
    cloud: CloudMock, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    with cloud_mock("s3") as other:
        export(monkeypatch, KEYS | {"AWS_ENDPOINT_URL_S3": other.endpoint})
        monkeypatch.setenv("AWS_SESSION_TOKEN", "of-the-shell")
        await store_on(cloud, tmp_path).put("prod/a", b"x")
    assert not other.logins
    assert "KEYOFTHEFILE" in cloud.logins[-1] and "of-the-shell" not in cloud.logins[-1]


@EVERY_PROVIDER
async def test_a_missing_bucket_and_a_denial_are_named(cloud: CloudMock, tmp_path: Path) -> None:
    with pytest.raises(NoBucket, match="other does not exist"):
        await store_on(cloud, tmp_path, f"{cloud.scheme}://other").require_usable()
    cloud.failure = error(403, "AuthenticationFailed" if cloud.scheme == "az" else "AccessDenied")
    with pytest.raises(StoreFailed, match="denies access"):
        await store_on(cloud, tmp_path).require_usable()


async def test_a_bucket_in_another_region_is_named(cloud: CloudMock, tmp_path: Path) -> None:
    cloud.failure = error(301, "PermanentRedirect")
    with pytest.raises(StoreFailed, match="in another region"):
        await store_on(cloud, tmp_path).require_usable()


@EVERY_PROVIDER
@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
async def test_credentials_that_were_saved_on_windows_are_read(
    cloud: CloudMock, tmp_path: Path, encoding: str
) -> None:
    file = tmp_path / "saved"
    file.touch(0o600)
    file.write_text(cloud.credentials, encoding, newline="\r\n")
    options = {"endpoint": cloud.endpoint, "credentials-file": str(file)}
    await open_store(cloud.url, options).require_usable()
    file.write_text("[default]\nregion = a-secret\n")
    with pytest.raises(SpecError, match="is not a credentials file") as refused:
        open_store(cloud.url, options)
    assert "a-secret" not in str(refused.value) and not cloud.role_requests


CLUSTER = """\
name: theirs
hosts: {kind: external}
access: {endpoints: ["http://127.0.0.1:1"]}
backup: {store: "s3://backups/etcd"}
"""


def schedule_with_cron(folder: Path) -> Result:
    (folder / "cluster.yaml").write_text(CLUSTER)
    words = ["upkeep", "install", "--cron", "-f", str(folder / "cluster.yaml")]
    return CliRunner().invoke(main, words)


def test_timers_get_role_endpoint_and_region_and_cron_gets_no_keys(
    cloud: CloudMock, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(systemd_timer, "own_command", lambda: "/bin/etcdpilot")
    settings = {"AWS_ENDPOINT_URL": cloud.endpoint, "AWS_REGION": "eu-7"}
    export(monkeypatch, settings)
    line = schedule_with_cron(tmp_path).stdout
    assert f" env AWS_ENDPOINT_URL={cloud.endpoint} AWS_REGION=eu-7 " in line
    assert f"AWS_EC2_METADATA_SERVICE_ENDPOINT={cloud.endpoint} " in line
    wanted = load_file(tmp_path / "cluster.yaml").spec
    job, given = systemd_timer.with_environment(
        Job("backup", "theirs", (), "daily"), settings | KEYS | {"OTHER": "x"}, wanted
    )
    assert given == settings | KEYS and job.environment_file
    cloud.has_role = False
    assert "There are no credentials" in str(schedule_with_cron(tmp_path).exception)
    export(monkeypatch, KEYS)
    assert "cannot hold credentials" in str(schedule_with_cron(tmp_path).exception)


@pytest.mark.parametrize("cloud", ["gs"], indirect=True)
def test_a_shared_state_waits_for_a_store_that_limits_writes(
    cloud: CloudMock, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(bucket_shelf, "PAUSES", (0, 0))
    shelf = bucket_shelf.BucketShelf.below(store_on(cloud, tmp_path), "state")
    cloud.throttled = 3
    tag = shelf.swap("a", b"1", None)
    cloud.throttled = 100
    with pytest.raises(StoreSilent, match="rate limit"):
        shelf.swap("a", b"2", tag)
    assert shelf.fetch("a").content == b"1"


@pytest.mark.parametrize("cloud", ["gs"], indirect=True)
async def test_the_advice_for_a_federated_identity_works(
    cloud: CloudMock, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (file := tmp_path / "google.json").write_text('{"type": "external_account"}')
    monkeypatch.setenv("GOOGLE_APPLICATION_CREDENTIALS", str(file))
    monkeypatch.setenv("GOOGLE_BASE_URL", cloud.endpoint)
    with pytest.raises(SpecError) as refused:
        await open_store(cloud.url).list()
    assert "GOOGLE_BEARER_TOKEN" in refused.value.remedy
    monkeypatch.setenv("GOOGLE_BEARER_TOKEN", "federated")
    await open_store(cloud.url).list()
    assert cloud.logins[-1].startswith("Bearer federated")
