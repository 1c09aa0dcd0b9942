"""The public names of `etcdpilot`, what importing it loads, and the messages for wrong names."""

from __future__ import annotations

import asyncio
import re
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest

import etcdpilot
from etcdpilot.etcd import other_names
from etcdpilot.etcd.client_factory import settings_of
from etcdpilot.etcd.endpoints import Endpoint
from etcdpilot.model.errors import SpecError
from lab.support.samples.saved_forms import write_client_files


def test_importing_the_package_loads_nothing_else() -> None:
    program = (
        "import sys; before = set(sys.modules); import etcdpilot; print(set(sys.modules) - before)"
    )
    done = subprocess.run(
        [sys.executable, "-c", program], capture_output=True, text=True, check=True
    )
    assert done.stdout.strip() == "{'etcdpilot'}"


def test_every_public_name_can_be_used_and_is_documented() -> None:
    for name in etcdpilot.__all__:
        found = getattr(etcdpilot, name)
        assert isinstance(found, str) or found.__doc__, name
    assert set(etcdpilot.__all__) <= set(dir(etcdpilot))


def test_type_checkers_see_the_same_names() -> None:
    """Type checkers read the imports below `if TYPE_CHECKING`, which Python does not run."""
    text = Path(etcdpilot.__file__).read_text()
    seen = re.findall(r"^    from \S+ import (\w+) as \1$", text, re.MULTILINE)
    assert sorted([*seen, "__version__"]) == sorted(etcdpilot.__all__)


@pytest.mark.parametrize(
    "line",
    [
        "from etcdpilot import Client, connect",
        "from etcdpilot.etcd import Client",
        "from etcdpilot.testing import LocalCluster",
    ],
)
def test_an_import_that_people_guess_works(line: str) -> None:
    exec(line, {})  # noqa: S102


@pytest.mark.parametrize(
    ("line", "call"),
    [
        ("from etcdpilot.etcd import Etcd", "from etcdpilot import Client"),
        ("from etcdpilot.etcd.core_client import EtcdClient", "from etcdpilot import Client"),
        ("from etcdpilot import Lock", "client.lock(NAME)"),
        ("from etcdpilot.stores.lock import Lock", "client.lock(NAME)"),
        ("import etcdpilot.client", "etcdpilot.connect()"),
        ("from etcdpilot.errors import EtcdError", "from etcdpilot import EtcdError"),
        ("from etcdpilot import Etcd", "from etcdpilot import Client"),
        ("from etcdpilot.etcd.api.watch import Watch", "client.watch(KEY)"),
        ("from etcdpilot.etcd.api.watch import watch", "client.watch(KEY)"),
        ("from etcdpilot.etcd.api.leases import keep_alive", "client.leases.keep(SECONDS)"),
        ("from etcdpilot.testing import etcd_cluster", "def test_something(etcd_cluster)"),
    ],
)
def test_an_import_with_a_wrong_name_gets_the_right_name(line: str, call: str) -> None:
    with pytest.raises(ImportError, match=re.escape(call)):
        exec(line, {})  # noqa: S102


@pytest.mark.parametrize("kind", ["Client", "SyncClient"])
@pytest.mark.parametrize(
    ("guess", "call"),
    [
        ("status", "client.maintenance.status()"),
        ("lease", "client.leases.keep(SECONDS)"),
        ("get_prefix", "client.scan(PREFIX)"),
        ("auth.user_add", "client.auth.add_user(NAME, PASSWORD)"),
        ("cluster.members", "client.cluster.list()"),
    ],
)
def test_a_method_with_a_wrong_name_gets_the_right_name(kind: str, guess: str, call: str) -> None:
    part: object = getattr(etcdpilot, kind)("localhost")
    *parts, name = guess.split(".")
    for each in parts:
        part = getattr(part, each)
    with pytest.raises(AttributeError, match=re.escape(call)):
        getattr(part, name)


@pytest.mark.parametrize(
    ("guess", "call"),
    [
        ("watch_once", "Use: next(client.watch(KEY))"),
        ("auth.authenticate", "Use: etcdpilot.SyncClient(ENDPOINTS"),
    ],
)
def test_the_client_without_asyncio_suggests_no_asyncio(guess: str, call: str) -> None:
    *parts, name = guess.split(".")
    part: object = etcdpilot.SyncClient("localhost")
    for each in parts:
        part = getattr(part, each)
    with pytest.raises(AttributeError, match=re.escape(call)):
        getattr(part, name)


def test_every_suggested_method_exists() -> None:
    client = etcdpilot.Client("localhost")
    for table in (other_names.CLIENT, other_names.AUTH, other_names.CLUSTER, other_names.LEASES):
        for guess, call in table.items():
            for dotted in re.findall(r"client\.(?:at\(ENDPOINT\)\.)?([a-z_.]+)\(", call):
                found: object = client
                for name in dotted.split("."):
                    found = getattr(found, name)
                assert callable(found), (guess, call)


def test_other_missing_attributes_raise_the_usual_error() -> None:
    client = etcdpilot.Client("localhost")
    with pytest.raises(AttributeError, match=r"'Client' object has no attribute 'gett'$"):
        client.gett  # type: ignore[attr-defined]  # noqa: B018
    with pytest.raises(AttributeError, match="has no attribute 'Clint'"):
        etcdpilot.Clint  # type: ignore[attr-defined]  # noqa: B018


def test_both_clients_have_the_same_methods() -> None:
    def public(kind: type) -> set[str]:
        return {name for name in dir(kind) if not name.startswith("_")}

    only_asyncio = {"kv", "leases", "cluster", "auth", "maintenance", "loop", "pages", "ranges"}
    assert public(etcdpilot.Client) - public(etcdpilot.SyncClient) == only_asyncio
    assert public(etcdpilot.SyncClient) <= public(etcdpilot.Client)
    client, sync = etcdpilot.Client("localhost"), etcdpilot.SyncClient("localhost")
    for part in ("leases", "cluster", "auth", "maintenance"):
        assert public(type(getattr(client, part))) == public(type(getattr(sync, part))), part


def test_endpoints_may_be_one_string() -> None:
    one = etcdpilot.Client("localhost")
    assert one.endpoints == (Endpoint("localhost", 2379, False),)
    several = etcdpilot.Client("http://a:1, http://b:2,")
    assert several.endpoints == (Endpoint("a", 1, False), Endpoint("b", 2, False))


async def test_an_argument_of_a_wrong_type_is_refused_by_name() -> None:
    client = etcdpilot.Client("localhost")
    for value in (None, 1):
        with pytest.raises(TypeError, match=r"^value must be str or bytes, not (NoneType|int)$"):
            await client.put("a", value)  # type: ignore[arg-type]
    with pytest.raises(TypeError, match=r"^key must be"):
        await client.get(1)  # type: ignore[arg-type]
    with pytest.raises(TypeError, match=r"^lease must be a lease or its ID, not str$"):
        await client.put("a", "1", lease="x")  # type: ignore[arg-type]
    with pytest.raises(ValueError, match="use it inside `async with`"):
        await client.put("a", "1", lease=client.leases.keep(5))
    with pytest.raises(ValueError, match="operator must be =, !=, < or >, not '>='"):
        etcdpilot.If.value("a", ">=", "1")  # type: ignore[arg-type]


def test_an_argument_of_another_client_is_refused_with_what_to_use() -> None:
    client: Any = etcdpilot.SyncClient("localhost")
    with pytest.raises(TypeError, match=r"^get\(\) got .* 'prefix'. Use: client.scan"):
        client.get("a", prefix=True)
    with pytest.raises(TypeError, match=r"^put\(\) got .* 'ttl'. Use: .*lease="):
        client.put("a", "1", ttl=5)
    with pytest.raises(TypeError, match=r"argument 'colour'$"):
        client.put("a", "1", colour="blue")


@pytest.mark.parametrize("kind", [etcdpilot.Client, etcdpilot.SyncClient])
def test_host_and_the_timeout_of_a_lock_are_refused_with_what_to_use(kind: Any) -> None:
    with pytest.raises(TypeError, match='Use: endpoints="http://HOST'):
        kind(host="localhost", port=2379)
    with pytest.raises(TypeError, match=r"Use: lock\(NAME, wait="):
        kind(endpoints="http://localhost:2379", timeout=1).lock("a", timeout=5)


async def test_registering_a_service_with_a_closed_client_raises_an_error() -> None:
    client = etcdpilot.Client("localhost")
    await client.close()
    with pytest.raises(RuntimeError, match="this etcd client is closed"):
        async with asyncio.timeout(10), client.register("services/1", "here"):
            pass


def test_wrong_arguments_of_a_client_are_refused_before_it_connects() -> None:
    with pytest.raises(TypeError, match="A port belongs to the endpoint"):
        etcdpilot.Client("localhost", 2379)  # type: ignore[arg-type]
    with pytest.raises(SpecError, match="no user"):
        etcdpilot.Client("localhost", password="secret")
    with pytest.raises(TypeError, match=r"Tls\.from_files"):
        etcdpilot.Tls("ca.crt")  # type: ignore[arg-type]


def test_a_lock_without_acquire_explains_how_to_use_it() -> None:
    with pytest.raises(AttributeError, match=r"async with client\.lock\(NAME\)"):
        etcdpilot.Client("localhost").lock("a").acquire()  # type: ignore[attr-defined]


def test_the_variables_of_etcdctl_set_the_endpoints_and_credentials(tmp_path: Path) -> None:
    write_client_files(*(tmp_path / name for name in ("ca", "cert", "key")))
    found = settings_of(
        {
            "ETCDCTL_ENDPOINTS": "a:1,b:2",
            "ETCDCTL_CACERT": str(tmp_path / "ca"),
            "ETCDCTL_USER": "me:secret:word",
        },
        None,
        None,
        None,
        None,
    )
    assert (found["endpoints"], found["user"], found["password"]) == (
        "a:1,b:2",
        "me",
        "secret:word",
    )
    assert found["tls"] is not None and found["tls"].ca == (tmp_path / "ca").read_bytes()
    client = etcdpilot.Client(**found)
    assert client.endpoints == (Endpoint("a", 1, True), Endpoint("b", 2, True))


def test_arguments_of_connect_override_variables() -> None:
    found = settings_of({"ETCDCTL_ENDPOINTS": "a", "ETCDCTL_USER": "me:x"}, "b", None, "you", "y")
    assert found == {"endpoints": "b", "tls": None, "user": "you", "password": "y"}
    assert settings_of({}, None, None, None, None)["endpoints"] == "127.0.0.1:2379"


def test_a_file_that_cannot_be_read_is_named_with_its_variable(tmp_path: Path) -> None:
    for missing in (str(tmp_path / "none"), "./none.crt"):
        with pytest.raises(SpecError, match="ETCDCTL_CACERT cannot be read: No such file"):
            settings_of({"ETCDCTL_CACERT": missing}, None, None, None, None)
    with pytest.raises(SpecError, match="always checks certificates"):
        settings_of({"ETCDCTL_INSECURE_SKIP_TLS_VERIFY": "true"}, None, None, None, None)


def test_renewed_certificate_files_are_read_again(tmp_path: Path) -> None:
    paths = [tmp_path / name for name in ("ca", "cert", "key")]
    write_client_files(*paths)
    tls = etcdpilot.Tls.from_files(*paths)
    assert tls.read_again() == tls
    renewed = write_client_files(*paths)
    assert tls.read_again().cert == renewed
    paths[2].write_bytes(tls.key)  # in the middle of a renewal
    assert tls.read_again() is tls
    paths[2].unlink()
    assert tls.read_again() is tls


def test_so_does_a_lock_of_the_client_without_asyncio() -> None:
    with (
        etcdpilot.SyncClient("localhost") as client,
        pytest.raises(AttributeError, match="Use: with"),
    ):
        client.lock("a").acquire()  # type: ignore[attr-defined]
