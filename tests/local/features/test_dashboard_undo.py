"""The dashboard's buttons for earlier values change only the keys that they name."""

import html
import re

import pytest

from lab.support.local.changing import Cluster
from lab.support.local.dashboard_server import PATIENCE, Server
from lab.support.waits import until

pytestmark = [pytest.mark.local, pytest.mark.timeout(300)]


@pytest.fixture(scope="module")
def server(tmp_path_factory):
    cluster = Cluster.at(tmp_path_factory.mktemp("dashboard"))
    cluster.begin_with(1)
    started = Server(cluster)
    started.start()
    started.log_in()
    yield started
    started.kill()
    cluster.destroy()


def put(server, keys):
    for key, value in keys.items():
        server.cluster.run("kv", "put", key, value)


def keys_below(server, prefix):
    lines = server.cluster.run("ctl", "--", "get", "--prefix", prefix).out.splitlines()
    return dict(zip(lines[::2], lines[1::2], strict=True))


def link(page, name):
    """Return the address of the link with this text or spoken name, or None."""
    for element in re.findall(r"<a .*?</a>", page):
        if re.search(name, element):
            return html.unescape(re.search(r'href="([^"]*)"', element)[1])
    return None


def approve(server, address):
    """Approve the plan of this page, and return the page with the result."""
    offer = until(lambda: server.document(address.replace("/undo?", "/undo.json?")), PATIENCE)
    status, _, page = server.ask("POST", address, {"approve": offer["approve"]})
    assert status == 200, page
    return page


def test_each_button_changes_only_the_keys_that_it_names(server):
    put(server, {"/users/1": "old", "/users/2": "old", "/users/admins/1": "old"})
    server.cluster.run("backup", "save")
    later = {"/users/12": "b", "/users/100": "c", "/users/admins/1": "d", "/users/admins/2": "e"}
    put(server, {"/users/1": "new", **later})

    def press(name):
        comparison = "/c/dev/backup?name=latest"
        address = until(lambda: link(server.ask("GET", comparison)[2], name), PATIENCE)
        return approve(server, address)

    press('Old value of /users/1"')
    assert keys_below(server, "/users/") == {"/users/1": "old", "/users/2": "old", **later}

    result = press('Undo the keys [a-z ]+ /users/"')
    admins = {"/users/admins/1": "d", "/users/admins/2": "e"}
    assert keys_below(server, "/users/") == {"/users/1": "old", "/users/2": "old", **admins}

    of_others = {"/users/2": "theirs", "/users/3": "theirs", "/users/100": "theirs"}
    put(server, of_others)
    approve(server, link(result, "Take this back"))
    ours = {"/users/1": "old", "/users/12": "b"}
    assert keys_below(server, "/users/") == {**ours, **admins, **of_others}
