"""Kubeconfigs and requests, against a server on the loopback address that answers from a list."""

from __future__ import annotations

import asyncio
import base64
import json
import select
import socket
import ssl
import sys
import threading
from contextlib import aclosing, suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import pytest
import trustme
import yaml

from etcdpilot.etcd.transport import dialer
from etcdpilot.kube import api_factory, api_types, transport
from etcdpilot.kube.api_client import KubeApi
from etcdpilot.kube.api_types import POD, SECRET
from etcdpilot.kube.kubeconfig import find_access, proxy_for
from etcdpilot.kube.port_forward import through_pods
from etcdpilot.model.advice import Command
from etcdpilot.model.errors import MissingExtra, SpecError
from etcdpilot.state import named_object
from lab.support.samples.saved_forms import TEXTS

CA = trustme.CA()
BREAKS = 0  # in place of a status: the connection ends without an answer


class Answering(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def answer(self):
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        self.server.asked.append((self.command, self.path, self.headers, body))
        self.server.certificates.append(self.connection.getpeercert())
        status, *documents = self.server.answers.pop(0) if self.server.answers else (200, {})
        if status == BREAKS:
            self.close_connection = True
            return
        content = "".join(f"{json.dumps(each)}\n" for each in documents).encode()
        self.send_response(status)
        self.send_header("Content-Length", str(len(content)))
        self.send_header("Retry-After", "0")
        self.end_headers()
        self.wfile.write(content)

    do_GET = do_POST = do_PATCH = do_DELETE = answer

    def do_CONNECT(self):
        self.server.asked.append(self.path)
        self.send_response(200)
        self.end_headers()
        with socket.create_connection(self.server.target) as far, suppress(OSError):
            other = {far: self.connection, self.connection: far}
            while ready := select.select(list(other), [], [], 5)[0]:
                if not (data := ready[0].recv(65536)):
                    break
                other[ready[0]].sendall(data)

    def log_message(self, *_):
        pass


def serving(*names: str):
    server = ThreadingHTTPServer(("127.0.0.1", 0), Answering)
    server.asked, server.answers, server.certificates = [], [], []
    server.handle_error = lambda *_: None
    if names:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        CA.issue_cert(*names).configure_cert(context)
        CA.configure_trust(context)
        context.verify_mode = ssl.CERT_OPTIONAL
        server.socket = context.wrap_socket(server.socket, server_side=True)
    threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
    yield server
    server.shutdown()
    server.server_close()


@pytest.fixture
def server():
    yield from serving("127.0.0.1", "api.invalid")


@pytest.fixture
def proxy():
    yield from serving()


def encoded(blob: trustme.Blob) -> str:
    return base64.b64encode(blob.bytes()).decode()


def config(port: int = 1, user: dict | None = None, **cluster) -> dict:
    cluster = {
        "server": f"https://127.0.0.1:{port}",
        "certificate-authority-data": encoded(CA.cert_pem),
        **{key.replace("_", "-"): value for key, value in cluster.items()},
    }
    return {
        "current-context": "a",
        "contexts": [{"name": "a", "context": {"cluster": "c", "user": "u", "namespace": "n"}}],
        "clusters": [{"name": "c", "cluster": cluster}],
        "users": [{"name": "u", "user": user or {"token": "first"}}],
    }


def saved(folder: Path, document: dict, name: str = "config") -> str:
    (folder / name).parent.mkdir(exist_ok=True)
    (folder / name).write_text(yaml.safe_dump(document))
    return str(folder / name)


def client(folder: Path, server, user: dict | None = None, **cluster) -> KubeApi:
    file = saved(folder, config(server.server_port, user, **cluster))
    return KubeApi(find_access(file, "", {}))


def logins(server) -> list[str]:
    return [headers["Authorization"] for _, _, headers, _ in server.asked]


def test_the_files_of_a_list_are_merged_and_the_first_one_wins(tmp_path):
    first = {"contexts": config()["contexts"], "clusters": config(7)["clusters"], "users": None}
    second = config(8, {"tokenFile": "token"})
    files = [saved(tmp_path, first), str(tmp_path / "gone"), "", saved(tmp_path, second, "b/c")]
    access = find_access("", "", {"KUBECONFIG": ":".join(files)})
    assert (access.server, access.context, access.namespace) == ("https://127.0.0.1:7", "a", "n")
    assert access.token_file == tmp_path / "b" / "token"


@pytest.mark.parametrize("form", TEXTS)
def test_a_kubeconfig_works_however_it_was_saved(tmp_path, form):
    clean = find_access(saved(tmp_path, config()), "", {})
    (tmp_path / "config").write_bytes(TEXTS[form](yaml.safe_dump(config())))
    assert find_access(str(tmp_path / "config"), "", {}) == clean


@pytest.mark.parametrize(
    ("document", "context", "cause"),
    [
        (config(), "b", "no context b .*\nIts contexts: a.\n.*hosts.kubernetes.context"),
        (config() | {"current-context": ""}, "", "No current context"),
        (config() | {"clusters": []}, "", "Its cluster `c` is not in"),
        (config() | {"users": "u"}, "", "`users` must be a list"),
        (config(server="https://[x"), "", "`server` must be a URL"),
        (config(certificate_authority_data="ä"), "", "not base64"),
        (config(user={"auth-provider": {"name": "gcp"}}), "", "gcp is not supported"),
        (config(user={"client-certificate": "gone.crt"}), "", "gone.crt cannot be read"),
        ({"kind": "Pod"}, "", "is not a kubeconfig"),
    ],
)
def test_a_wrong_kubeconfig_is_refused_with_the_cause(tmp_path, document, context, cause):
    with pytest.raises(SpecError, match=cause):
        find_access(saved(tmp_path, document), context, {})


def test_a_syntax_error_does_not_show_the_token(tmp_path):
    (tmp_path / "config").write_text("users:\n- token: secret: x\n")
    with pytest.raises(SpecError, match="Line 2") as raised:
        find_access(str(tmp_path / "config"), "", {})
    assert "secret" not in str(raised.value)


def test_a_pod_uses_its_service_account_unless_it_has_a_kubeconfig(tmp_path):
    (tmp_path / "token").write_text("t")
    (tmp_path / "namespace").write_text("ours")
    CA.cert_pem.write_to_path(tmp_path / "ca.crt")
    environment = {"HOME": str(tmp_path), "KUBERNETES_SERVICE_HOST": "::1"}
    access = find_access("", "", environment, tmp_path)
    assert (access.server, access.namespace, access.inside) == ("https://[::1]:443", "ours", True)
    with pytest.raises(SpecError, match="no kubeconfig"):
        find_access("", "other", environment, tmp_path)
    saved(tmp_path, config(), ".kube/config")
    assert not find_access("", "", environment, tmp_path).inside


@pytest.mark.parametrize(
    ("server", "exceptions", "is_used"),
    [
        ("https://10.1.2.3:6443", "", True),
        ("https://10.1.2.3:6443", "x, 10.0.0.0/8", False),
        ("https://api.example.org:6443", ".example.org", False),
        ("https://api.example.org:6443", "example.org:6443", False),
        ("https://api.example.org:6443", "ample.org,example.org:1", True),
        ("https://127.0.0.1:6443", "", False),
    ],
)
def test_the_proxy_of_the_environment_is_used_as_by_kubectl(server, exceptions, is_used):
    proxy = proxy_for(server, {"https_proxy": "proxy:3128", "NO_PROXY": exceptions})
    assert proxy == ("http://proxy:3128" if is_used else "")


def test_without_the_extra_the_error_says_how_to_install_it(monkeypatch):
    monkeypatch.setitem(sys.modules, "wsproto", None)
    with pytest.raises(MissingExtra, match=r"etcdpilot\[kubernetes\]"):
        api_factory.open_api("never read")


async def test_a_client_certificate_a_server_name_and_a_proxy_work_together(
    tmp_path, server, proxy
):
    proxy.target = server.server_address
    own = CA.issue_cert("admin")
    user = {
        "client-certificate-data": encoded(own.cert_chain_pems[0]),
        "client-key-data": encoded(own.private_key_pem),
    }
    way = {"proxy_url": f"http://127.0.0.1:{proxy.server_port}", "tls_server_name": "api.invalid"}
    document = config(user=user, server="https://other.invalid/prefix", **way)
    api = KubeApi(find_access(saved(tmp_path, document), "", {}))
    assert await api.get(POD, "n", "a/b") == {}
    assert proxy.asked == ["other.invalid:443"]
    assert server.asked[0][1] == "/prefix/api/v1/namespaces/n/pods/a%2Fb"
    assert server.certificates[0]["subjectAltName"] == (("DNS", "admin"),)


def plugin(program: str) -> dict:
    version = "client.authentication.k8s.io/v1"
    return {"exec": {"apiVersion": version, "command": sys.executable, "args": ["-c", program]}}


async def test_an_exec_plugin_runs_once_and_again_when_its_token_is_refused(tmp_path, server):
    program = (
        f"import json, os; f = open({str(tmp_path / 'runs')!r}, 'a'); f.write('x')\n"
        "kind = json.loads(os.environ['KUBERNETES_EXEC_INFO'])['kind']\n"
        "print(json.dumps({'status': {'token': f'{kind}{f.tell()}'}}))"
    )
    api = client(tmp_path, server, plugin(program))
    await asyncio.gather(api.get(POD, "n", "a"), api.get(POD, "n", "b"))
    server.answers = [(401, {})]
    await api.get(POD, "n", "a")
    assert logins(server) == [*["Bearer ExecCredential1"] * 3, "Bearer ExecCredential2"]


@pytest.mark.parametrize(
    ("user", "cause"),
    [
        (plugin("raise SystemExit('your session has expired')"), "your session has expired"),
        (plugin("print('hello')"), "not an ExecCredential"),
        ({"exec": {"command": "./gone", "installHint": "Get it here."}}, "Get it here."),
    ],
)
async def test_a_failed_exec_plugin_is_reported_in_its_own_words(tmp_path, server, user, cause):
    with pytest.raises(api_types.KubeUnauthorized, match=cause):
        await client(tmp_path, server, user).get(POD, "n", "a")


@pytest.mark.parametrize(
    "text",
    [
        yaml.safe_dump(config()) + "---\n",
        yaml.safe_dump(config()).replace("\n", "\t\n"),
        json.dumps(config(), indent="\t"),
    ],
    ids=["separator", "trailing tabs", "JSON with tabs"],
)
def test_a_kubeconfig_that_kubectl_reads_is_read(tmp_path, text):
    clean = find_access(saved(tmp_path, config()), "", {})
    (tmp_path / "config").write_text(text)
    assert find_access(str(tmp_path / "config"), "", {}) == clean


@pytest.mark.parametrize("user", [{"token": "t"}, {"tokenFile": "t"}, plugin("")])
@pytest.mark.parametrize("url", ["http://127.0.0.1:8001", "127.0.0.1:8001"])
def test_a_server_without_tls_gets_no_credentials(tmp_path, user, url):
    document = config(user=user, server=url, certificate_authority_data="")
    access = find_access(saved(tmp_path, document), "", {})
    assert access.server == "http://127.0.0.1:8001"
    assert not (access.credentials.authorization or access.token_file or access.program)


def test_a_context_whose_user_is_missing_is_anonymous(tmp_path):
    access = find_access(saved(tmp_path, config() | {"users": []}), "", {})
    assert access.credentials.authorization == ""


async def test_a_token_goes_before_a_plugin_and_any_name_can_be_impersonated(tmp_path, server):
    user = plugin("") | {"token": "own", "as": "prüfer", "as-user-extra": {"a.org/b": ["c"]}}
    await client(tmp_path, server, user).get(POD, "n", "a")
    headers = server.asked[0][2]
    assert logins(server) == ["Bearer own"]
    assert headers["Impersonate-User"].encode("latin-1") == "prüfer".encode()
    assert headers["Impersonate-Extra-a.org%2Fb"] == "c"


async def test_a_plugin_is_heard_while_it_waits_and_may_answer_in_yaml(
    tmp_path, server, monkeypatch
):
    program = (
        "import sys, time; print('code ABCD', end='', file=sys.stderr, flush=True)\n"
        f"assert any(time.sleep(0.02) or open({str(tmp_path / 'shown')!r}).read() for _ in range(1500))\n"
        "print('status: {token: t, expirationTimestamp: 2999-01-01T00:00:00Z}')"
    )
    with (tmp_path / "shown").open("w") as shown, monkeypatch.context() as patch:
        patch.setattr(sys, "stderr", shown)
        await client(tmp_path, server, plugin(program)).get(POD, "n", "a")
    assert (logins(server), (tmp_path / "shown").read_text()) == (["Bearer t"], "code ABCD")


async def test_a_quota_is_not_blamed_on_the_login(tmp_path, server):
    server.answers = [(403, {"message": 'pods "a" is forbidden: exceeded quota: own'})]
    pod = {"apiVersion": "v1", "kind": "Pod", "metadata": {"namespace": "n", "name": "a"}}
    with pytest.raises(api_types.KubeForbidden, match="Raise that ResourceQuota"):
        await client(tmp_path, server).create(pod, dry_run=True)
    assert "dryRun=All" in server.asked[0][1]


async def test_a_replaced_token_file_is_read_again(tmp_path, server):
    (tmp_path / "token").write_text("old\n")
    api = client(tmp_path, server, {"tokenFile": "token"})
    await api.get(POD, "n", "a")
    (tmp_path / "token").write_text("new\n")
    server.answers = [(401, {})]
    await api.get(POD, "n", "a")
    assert logins(server) == ["Bearer old", "Bearer old", "Bearer new"]


@pytest.mark.parametrize(
    ("status", "error"),
    [
        (401, api_types.KubeUnauthorized),
        (403, api_types.KubeForbidden),
        (404, api_types.KubeNotFound),
        (409, api_types.KubeConflict),
        (422, api_types.KubeRejected),
        (501, api_types.KubeUnreachable),
    ],
)
async def test_each_refusal_names_the_verb_and_the_resource(tmp_path, server, status, error):
    server.answers = [(429, {}), (status, {"message": "no"})]
    secret = {"apiVersion": "v1", "kind": "Secret", "metadata": {"namespace": "n", "name": "s"}}
    with pytest.raises(error, match="Cannot create secrets s in the namespace n"):
        await client(tmp_path, server).create(secret)
    assert len(server.asked) == 2


async def test_a_server_that_fails_for_a_moment_is_asked_again(tmp_path, server, monkeypatch):
    monkeypatch.setattr(transport, "PAUSES", (0.0,) * 3)
    api = client(tmp_path, server)
    server.answers = [(500, {}), (BREAKS,), (503, {}), (200, {"kind": "Pod"})]
    assert await api.patch(POD, "n", "a", {}) == {"kind": "Pod"}
    server.answers = [(504, {"message": "etcdserver: request timed out"})] * 5
    with pytest.raises(api_types.KubeUnreachable, match=r"timed out\n.*the same command again"):
        await api.get(POD, "n", "a")
    assert len(server.asked) == 8


async def test_a_budget_and_a_silent_kubelet_are_not_asked_again(tmp_path, server):
    api = client(tmp_path, server)
    server.answers = [(429, {}), (500, {})]
    assert not await api.evict("n", "a")
    with pytest.raises(api_types.KubeUnreachable):
        await api.logs("n", "a")
    assert len(server.asked) == 2


def state_secret(api: KubeApi) -> named_object.NamedObject:
    return named_object.NamedObject(api, SECRET, "n", "s", Command.shell("kubectl"))


def test_a_person_may_need_longer_to_log_in_than_a_request_may_take(tmp_path, server, monkeypatch):
    monkeypatch.setattr(named_object, "ANSWER_SECONDS", 2.0)
    slow = plugin('import time; time.sleep(2.1); print(\'{"status": {"token": "t"}}\')')
    assert state_secret(client(tmp_path, server, slow)).get() == {}


def test_a_missing_namespace_is_reported_with_the_command_that_creates_it(tmp_path, server):
    server.answers = [(404, {})]
    with pytest.raises(api_types.KubeNotFound, match="kubectl create namespace n"):
        state_secret(client(tmp_path, server)).put(None, {}, {})


async def test_an_unreachable_server_is_reported_with_the_cause(tmp_path, server):
    other = encoded(trustme.CA().cert_pem)
    with pytest.raises(api_types.KubeUnreachable, match="certificate is not trusted"):
        await client(tmp_path, server, certificate_authority_data=other).get(POD, "n", "a")
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        api = KubeApi(find_access(saved(tmp_path, config(closed.getsockname()[1])), "", {}))
        with pytest.raises(api_types.KubeUnreachable, match=r"from here\.\nConnection refused"):
            await api.get(POD, "n", "a")


async def test_synchronous_code_can_call_below_a_running_loop(tmp_path, server):
    api = client(tmp_path, server)
    server.answers = [(404, {})]
    assert api.blocking(api.delete(SECRET, "n", "s", uid="u")) is False
    assert json.loads(server.asked[0][3])["preconditions"] == {"uid": "u"}


async def test_a_watch_resumes_and_misses_no_deletion_in_a_compacted_history(tmp_path, server):
    def pod(name: str, version: str) -> dict:
        return {"metadata": {"uid": name, "resourceVersion": version}}

    server.answers = [
        (200, {"items": [pod("a", "1")], "metadata": {"continue": "more"}}),
        (200, {"items": [pod("b", "2")], "metadata": {"resourceVersion": "2"}}),
        (200, {"type": "MODIFIED", "object": pod("a", "3")}),
        (200, {"type": "ERROR", "object": {"code": 410}}),
        (200, {"items": [pod("a", "9")], "metadata": {"resourceVersion": "9"}}),
    ]
    seen = []
    async with aclosing(client(tmp_path, server).watch(POD, "n")) as changes:
        async for change in changes:
            seen.append(f"{change.type} {change.object['metadata']['uid']}")
            if len(seen) == 5:
                break
    assert seen == ["ADDED a", "ADDED b", "MODIFIED a", "DELETED b", "MODIFIED a"]
    assert "resourceVersion=3" in server.asked[3][1]


async def test_a_broken_forward_is_not_taken_for_a_closed_port(tmp_path, server):
    server.answers = [(500, {"message": "dialing the kubelet: connection refused"})]
    with through_pods(client(tmp_path, server), "n"):
        with pytest.raises(OSError, match="forwarding to its pod fails") as raised:
            await dialer.connect("etcd-0.etcd.n.svc.cluster.local", 2379)
        assert not isinstance(raised.value, ConnectionRefusedError)
        assert "refused" not in str(raised.value)
        assert dialer.DETOURS[-1].address_for("etcd-0.etcd.other.svc", 2379) is None


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux reports the user")
@pytest.mark.parametrize("is_own", [True, False])
async def test_only_our_user_gets_a_forward_with_our_login(tmp_path, server, monkeypatch, is_own):
    if not is_own:
        monkeypatch.setattr("etcdpilot.libs.private_ports.user_between", lambda *_: 54321)
    server.answers = [(500, {"message": "no kubelet"})]
    with through_pods(client(tmp_path, server), "n"):
        address = dialer.DETOURS[-1].address_for("etcd-0.etcd.n.svc", 2379)
        with socket.create_connection(address) as connection, suppress(ConnectionResetError):
            connection.recv(1)
    assert any("/portforward" in each[1] for each in server.asked) == is_own


async def test_a_plugin_does_not_get_our_passphrase(tmp_path, server, monkeypatch):
    monkeypatch.setenv("ETCDPILOT_PASSPHRASE", "secret")
    program = "import os; print('status: {token: %s}' % os.getenv('ETCDPILOT_PASSPHRASE', 'unset'))"
    await client(tmp_path, server, plugin(program)).get(POD, "n", "a")
    assert logins(server) == ["Bearer unset"]
