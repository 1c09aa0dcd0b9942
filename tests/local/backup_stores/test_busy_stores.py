"""Busy stores are waited for, except by those who need no backup. Other refusals are named."""

import asyncio
import shutil
from datetime import timedelta

import pytest

from etcdpilot.backups import object_store
from etcdpilot.backups.providers import AMAZON, ObjectStoreOptions, checked_access
from etcdpilot.backups.store_interface import StoreFailed, read_all
from etcdpilot.backups.store_urls import open_store
from etcdpilot.model.errors import SpecError
from etcdpilot.state import store_patience
from tests.local.backup_stores.saving import store_on
from tests.local.cloud_mocks import ACCOUNT_KEY, cloud_mock, error
from tests.local.shared_state.machines import team_in

BUSY = error(503, "ServiceUnavailable")
KEYS = {"AWS_ACCESS_KEY_ID": "id", "AWS_SECRET_ACCESS_KEY": "key"}


@pytest.fixture
def cloud(request, monkeypatch):
    monkeypatch.setattr(object_store, "RETRIES", 0)
    monkeypatch.setattr(object_store, "PART_PAUSE", timedelta(milliseconds=5))
    monkeypatch.setattr(store_patience, "FIRST_PAUSE", 0.001)
    monkeypatch.setattr(store_patience, "GIVEN_UP_AT", {})
    with cloud_mock(getattr(request, "param", "s3")) as mock:
        for name, value in mock.role_variables.items():
            monkeypatch.setenv(name, value)
        yield mock


def refuse_next(cloud, count, answer=BUSY, request=""):
    answers = iter([answer] * count)
    cloud.busy = lambda asked: next(answers, None) if request in asked else None


@pytest.mark.parametrize(
    ("cloud", "status"), [("s3", 503), ("gs", 429), ("az", 500)], indirect=["cloud"]
)
async def test_every_request_is_repeated(cloud, tmp_path, status):
    cloud.busy = lambda _: error(status, "Later") if len(cloud.logins) % 5 else None
    store = store_on(cloud, tmp_path)
    (tmp_path / "file").write_bytes(b"large")
    await store.require_usable()
    await store.put("prod/a", b"first")
    await store.replace("prod/a", b"second")
    await store.put_file("prod/b", tmp_path / "file")
    assert await read_all(store, "prod/a") == b"second"
    cloud.has_object_lock = True
    assert (await store.protection("prod/a")).lock == ""
    await store.delete("prod/a")
    assert [(each.name, each.size) for each in await store.list()] == [("prod/b", 5)]


async def test_a_command_waits_only_once_for_a_store_that_stays_busy(cloud, tmp_path, monkeypatch):
    cloud.failure = BUSY
    with monkeypatch.context() as patch, pytest.raises(StoreFailed, match="busy"):
        patch.setattr(store_patience, "PATIENCE_SECONDS", 0.1)
        await store_on(cloud, tmp_path).list()
    cloud.logins.clear()
    with pytest.raises(StoreFailed, match="busy"):
        await read_all(store_on(cloud, tmp_path), "prod/a")
    assert len(cloud.logins) == 1


async def test_a_deadline_is_extended_for_a_busy_store_unless_nobody_waits():
    async with store_patience.store_deadline(0.01, waits=True):
        assert store_patience.BusyWait("s3://a").next_pause()
        await asyncio.sleep(0.03)
    with store_patience.store_patience(waits=False):
        async with store_patience.store_deadline(None, waits=True):
            assert store_patience.BusyWait("s3://a").next_pause() is None


def settings_for(cloud, folder):
    (file := folder / "login").touch(0o600)
    file.write_text(cloud.credentials)
    return {"store": cloud.url, "endpoint": cloud.endpoint, "credentials_file": str(file)}


def test_a_change_waits_for_its_shared_state_and_status_does_not(cloud, tmp_path):
    first, second = team_in(tmp_path, **settings_for(cloud, tmp_path))
    cloud.failure = BUSY
    assert "Retrying" not in second.run("status", code=3).err
    cloud.failure = None
    refuse_next(cloud, 5)
    first.write("revision.json", b"1")
    refuse_next(cloud, 5)
    assert second.read("revision.json") == b"1"


def test_only_a_repair_that_needs_a_backup_waits(cloud, folder, tmp_path):
    folder.run("up", "--members", "1")
    file = folder.path / ".etcdpilot/dev/cluster.yaml"
    settings = str(settings_for(cloud, tmp_path)).replace("credentials_file", "credentials-file")
    file.write_text(f"{file.read_text()}backup: {settings}\n")
    folder.run("kv", "put", "key", "saved")
    folder.run("backup", "save")
    folder.run("down")
    cloud.failure = BUSY
    assert "Retrying" not in folder.run("repair", "--yes").err
    folder.run("down")
    for member in list(file.parent.rglob("member")):
        shutil.rmtree(member)
    for command in ("status", "doctor"):
        assert "Retrying" not in folder.run(command, code=None).err
    cloud.failure = None
    refuse_next(cloud, 24)
    assert "Retrying" in folder.run("repair", "--yes", "--accept-data-loss").err
    refuse_next(cloud, 8, request=".db")
    assert "Retrying" in folder.run("restore", "latest", "--yes-i-mean", "dev").err
    assert "saved" in folder.run("kv", "get", "key").out


@pytest.mark.parametrize(
    ("answer", "advice"),
    [
        (error(403, "RequestTimeTooSkewed"), "clock"),
        (error(403, "AuthenticationFailed", "Request date header too old"), "clock"),
        (error(400, "IllegalLocationConstraintException"), "Set `region`"),
        (error(400, "ExpiredToken"), "Renew"),
        (error(400, "InvalidBucketName"), "URL of the store"),
        (error(507, "XMinioStorageFull"), "Free space"),
    ],
)
async def test_a_refusal_that_lasts_gets_its_own_advice_at_once(cloud, tmp_path, answer, advice):
    cloud.failure, store = answer, store_on(cloud, tmp_path)
    for attempt in (store.list, lambda: store.put("prod/a", b"begins with HEAD")):
        with pytest.raises(StoreFailed) as failed:
            await attempt()
        assert advice in failed.value.remedy
    assert len(cloud.logins) <= 4


@pytest.mark.parametrize(
    ("cloud", "name", "value"),
    [
        ("s3", "AWS_ACCESS_KEY_ID", "id"),
        ("s3", "AWS_SESSION_TOKEN", "token"),
        ("s3", "AWS_REGION", "eu-7"),
        ("gs", "GOOGLE_BEARER_TOKEN", "token"),
        ("az", "AZURE_STORAGE_KEY", ACCOUNT_KEY),
        ("az", "AZURE_STORAGE_SAS_TOKEN", "sig=a"),
    ],
    indirect=["cloud"],
)
async def test_a_line_break_is_dropped_at_the_end_and_named_elsewhere(
    cloud, monkeypatch, name, value
):
    for each in (KEYS | {name: f"{value}\r\n"}).items():
        monkeypatch.setenv(*each)
    assert await open_store(cloud.url, {"endpoint": cloud.endpoint}).list() == ()
    monkeypatch.setenv(name, f"{value}\nhidden")
    with pytest.raises(SpecError, match=name) as refused:
        await open_store(cloud.url, {"endpoint": cloud.endpoint}).list()
    assert "hidden" not in str(refused.value) and not cloud.role_requests


async def test_a_request_for_a_virtual_host_names_its_bucket_once(cloud, tmp_path, monkeypatch):
    virtual = {"AWS_VIRTUAL_HOSTED_STYLE_REQUEST": "true"}
    for endpoint in ("https://s3.invalid", "https://pail.s3.invalid"):
        access = checked_access(AMAZON, "pail", ObjectStoreOptions(endpoint), KEYS | virtual)
        assert access.config["aws_endpoint_url_s3"] == "https://pail.s3.invalid"
    monkeypatch.setenv(*virtual.popitem())
    await store_on(cloud, tmp_path).put("prod/a", b"x")
    assert cloud.files == {"etcd/prod/a": b"x"}
