"""The pytest fixtures that come with etcdpilot. No import is needed:

    async def test_something(etcd_cluster, etcd):
        etcd_cluster.kill(etcd_cluster.leader)
        assert await etcd.get("a") is None

All tests share one TLS cluster of three members. Each test finds it healthy and empty, except for
what fixtures with a wider scope have written. With `etcd_keep_keys = true`, each test finds it as
the last one has left it. `new_etcd_cluster` starts others.
"""

from __future__ import annotations

import warnings
from collections.abc import Iterator
from typing import TYPE_CHECKING, Any

import pytest

if TYPE_CHECKING:
    from etcdpilot.etcd.asyncio_client import Client
    from etcdpilot.etcd.sync_client import SyncClient
    from etcdpilot.testing.content import Content
    from etcdpilot.testing.local_cluster import LocalCluster

KEEP = "Do not reset etcd_cluster between tests: keys last from test to test."
REQUIRE = "Let tests fail, instead of skipping them, if there is no etcd for them."
RELEASE = "Release of etcd for the fixtures, such as 3.6.18, or the path of a binary."


def pytest_addoption(parser: pytest.Parser) -> None:
    group = parser.getgroup("etcdpilot")
    group.addoption("--require-etcd", action="store_true", help=REQUIRE)
    group.addoption("--etcd", metavar="RELEASE", help=RELEASE)
    group.addoption("--etcd-keep-keys", action="store_true", help=KEEP)
    parser.addini("etcd_keep_keys", KEEP, type="bool", default=False)
    parser.addini("require_etcd", REQUIRE, type="bool", default=False)
    parser.addini("etcd", RELEASE)


class SharedCluster:
    """A plugin of pytest that resets `etcd_cluster` between tests.

    What a fixture with a wider scope than one test has written stays until that fixture ends.
    """

    def __init__(self) -> None:
        self.cluster: LocalCluster | None = None  # while it runs, and is to be reset
        self._used = False
        # By fixture. None: it has left the cluster unreadable, for example with auth enabled.
        self._written: dict[object, Content | None] = {}

    @pytest.hookimpl(tryfirst=True)  # before the fixtures of the test
    def pytest_runtest_setup(self) -> None:
        if self._used and self.cluster is not None:
            self._used = False
            self._reset(self.cluster)

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtest_teardown(self, item: pytest.Item) -> None:
        # Unlike the item, its request also knows the names that `getfixturevalue` was asked for.
        request = getattr(item, "_request", None) or item
        self._used |= "etcd_cluster" in getattr(request, "fixturenames", ())

    @pytest.hookimpl(hookwrapper=True)
    def pytest_fixture_setup(
        self, fixturedef: pytest.FixtureDef[Any], request: pytest.FixtureRequest
    ) -> Iterator[None]:
        if fixturedef.scope == "function" or fixturedef.argname == "etcd_cluster":
            yield
            return
        before = self._content()
        yield
        if self.cluster is None or "etcd_cluster" not in request.fixturenames:
            return
        after = self._content()
        written = after.since(before) if before is not None and after is not None else after
        if "etcd_cluster" in fixturedef.argnames or written is None or not written.is_empty:
            self._written[fixturedef] = written
            request.addfinalizer(lambda: self._forget(fixturedef))

    def _forget(self, fixture: object) -> None:
        del self._written[fixture]
        self._used = True

    def _content(self) -> Content | None:
        if self.cluster is None:
            return None
        from etcdpilot.etcd.call_errors import EtcdError

        try:
            return self.cluster._content()
        except EtcdError:
            return None

    def _reset(self, cluster: LocalCluster) -> None:
        from etcdpilot.testing.content import together

        parts = [each for each in self._written.values() if each is not None]
        if len(parts) < len(self._written):
            return
        try:
            cluster._reset_to(together(parts))
        except Exception as error:  # such as Denied, after a test that enabled auth
            if not self._written:
                cluster._build_again()
                return
            warnings.warn(
                f"etcd_cluster could not be reset, and fixtures still use it: {error}", stacklevel=1
            )


SHARED = pytest.StashKey[SharedCluster]()


def pytest_configure(config: pytest.Config) -> None:
    config.stash[SHARED] = SharedCluster()
    config.pluginmanager.register(config.stash[SHARED])


@pytest.fixture(scope="session")
def etcd_cluster(pytestconfig: pytest.Config) -> Iterator[LocalCluster]:
    """Three members of etcd with TLS, which each test finds healthy and empty; see LocalCluster."""
    cluster = _started(pytestconfig)
    shared = pytestconfig.stash[SHARED]
    if not (pytestconfig.getoption("--etcd-keep-keys") or pytestconfig.getini("etcd_keep_keys")):
        shared.cluster = cluster
    yield cluster
    shared.cluster = None
    cluster.close()


@pytest.fixture
def etcd(etcd_cluster: LocalCluster) -> Iterator[Client]:
    """An `etcdpilot.Client` of `etcd_cluster`, for a test with asyncio."""
    client = etcd_cluster.client()
    yield client
    loop = client.loop
    if loop is not None and not loop.is_closed():
        loop.run_until_complete(client.close())


@pytest.fixture
def etcd_sync(etcd_cluster: LocalCluster) -> Iterator[SyncClient]:
    """An `etcdpilot.SyncClient` of `etcd_cluster`, for a test without asyncio."""
    with etcd_cluster.sync_client() as client:
        yield client


@pytest.fixture
def new_etcd_cluster(pytestconfig: pytest.Config) -> Iterator[Any]:
    """A function that starts a separate cluster for this test. It has the arguments of
    LocalCluster."""
    made: list[LocalCluster] = []

    def make(**options: Any) -> LocalCluster:
        made.append(_started(pytestconfig, **options))
        return made[-1]

    yield make
    for cluster in made:
        cluster.close()


def _started(config: pytest.Config, **options: Any) -> LocalCluster:
    """Start a cluster. Without an etcd, skip the test, or let it fail with --require-etcd."""
    from etcdpilot.model.errors import SpecError
    from etcdpilot.releases.automatic import choose_etcd
    from etcdpilot.testing.local_cluster import LocalCluster

    named = options.pop("etcd", None) or config.getoption("--etcd") or config.getini("etcd")
    try:
        cluster = LocalCluster(etcd=named or str(choose_etcd().directory), **options)
    except SpecError as error:
        if config.getoption("--require-etcd") or config.getini("require_etcd"):
            pytest.fail(str(error), pytrace=False)
        pytest.skip(f"{error.what} " + str(error.advice))
    return cluster.__enter__()
