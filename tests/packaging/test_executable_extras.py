"""The libraries of the extras work in the executable, with the CAs of the system."""

import json
import os
import ssl
import subprocess
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest
import trustme

from lab.support.local.commands import Folder
from lab.support.paths import ROOT
from release.entry import CA_BUNDLES

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="a mount namespace needs root")


class Refusing(BaseHTTPRequestHandler):
    def refuse(self):
        self.server.paths.append(self.path)
        self.send_error(403)

    do_GET = do_POST = refuse


@pytest.fixture
def server(tmp_path):
    ca, context = trustme.CA(), ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    ca.cert_pem.write_to_path(tmp_path / "ca.crt")
    ca.issue_cert("127.0.0.1").configure_cert(context)
    with ThreadingHTTPServer(("127.0.0.1", 0), Refusing) as server:
        server.socket = context.wrap_socket(server.socket, server_side=True)
        server.paths, server.address = [], f"127.0.0.1:{server.server_port}"
        threading.Thread(target=server.serve_forever).start()
        yield server
        server.shutdown()


def run(folder, words, **variables):
    """Run it with the CA of the test in place of those of the system."""
    (single,) = (x for x in (ROOT / "dist").glob("*-linux-*") if x.suffix != ".gz")
    bundle = next(filter(os.path.exists, CA_BUNDLES))
    script = f"mount --bind ca.crt {bundle} && {single} {words} 2>&1"
    variables |= {"PATH": os.defpath, "HOME": str(folder)}
    command = ["unshare", "--mount", "sh", "-c", script]
    return subprocess.run(command, cwd=folder, env=variables, capture_output=True, text=True).stdout


def test_it_reaches_kubernetes(server, tmp_path):
    config = {
        "current-context": "a",
        "contexts": [{"name": "a", "context": {"cluster": "a", "user": "a"}}],
        "clusters": [{"name": "a", "cluster": {"server": f"https://{server.address}"}}],
        "users": [{"name": "a", "user": {"token": "a"}}],
    }
    (tmp_path / "config").write_text(json.dumps(config))
    said = run(tmp_path, "status --pods apps/etcd --kubeconfig config")
    assert "/namespaces/apps/" in str(server.paths), said


def test_it_reaches_an_object_store(server, tmp_path):
    login = dict.fromkeys(("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_REGION"), "a")
    words = "backup list --store s3://bucket"
    said = run(tmp_path, words, AWS_ENDPOINT_URL=f"https://{server.address}", **login)
    assert "/bucket" in str(server.paths), said


def test_it_sends_a_message(server, tmp_path):
    here, addresses = Folder.at(tmp_path), tmp_path / "apprise.txt"
    addresses.touch(0o600)
    addresses.write_text(f"jsons://{server.address}/hook?verify=no\n")
    here.run("up", "--members", "1")
    here.run("down", "--yes")
    (file,) = tmp_path.rglob("cluster.yaml")
    file.write_text(f"{file.read_text()}upkeep: {{notify: {{apprise: {addresses}}}}}\n")
    said = run(tmp_path, "upkeep run --only doctor --only notify")
    assert "/hook" in server.paths, said
