"""Runs a sequence with a real etcd on loopback. Each command is a process, and a kill is real."""

import base64
import http.client
import json
import os
import shutil
import signal
import ssl
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import closing, contextmanager, suppress
from pathlib import Path

from lab.generators.stores.sequence import LONGEST_WAIT
from lab.support import forking
from lab.support.etcd_versions import every_line
from lab.support.local.commands import Ended, Folder
from lab.support.local.raw_etcd import free_ports
from lab.support.waits import until

LAUNCHER = str(Path(__file__).with_name("launcher.py"))
WRITE_SECONDS, RECORDER_SECONDS = 0.6, 3


class RealHosts:
    def __init__(self, home):
        self.home = home
        self.ports = [free_ports(2) for _ in range(3)]

    @property
    def now(self):
        return time.time() - self.seconds_back

    @contextmanager
    def fresh(self, sequence):
        """The commands begin in the past, so that etcd never sees a certificate of the future."""
        self.seconds_back = LONGEST_WAIT * sum(each.name == "wait" for each in sequence.events)
        self.capacities = {}
        releases = every_line()
        self.etcd = releases[sequence.seed % len(releases)]
        self.home.mkdir(mode=0o700)
        try:
            yield
        finally:
            for each in self.home.glob("site-*"):
                kill_members(each)
            shutil.rmtree(self.home)

    def settings(self, site):
        client, peer = self.ports[site.number]
        source = {"directory": str(self.etcd.directory)}
        return {
            "etcd": {"version": self.etcd.version, "source": source, "timers": "loopback"},
            "hosts": {"kind": "local"},
            "members": [{"name": "etcd-0", "client-port": client, "peer-port": peer}],
        }

    def run(self, site, words, environment, killed_at=0, meanwhile=()):
        """The recorder is stopped after the writes of `meanwhile`, or else after a few seconds."""
        if words[0] == "pki":  # it tests a new CA with a certificate that expires soon
            self.seconds_back = 0
        pid_file = self.home / "pid"
        pid_file.write_text("")
        faults = (self.seconds_back - site.clock_error, killed_at, json.dumps(self.capacities))
        launch = [*forking.AS_FILE, LAUNCHER, *map(str, faults), str(pid_file)]
        variables = Folder.at(self.home, COLUMNS="10000", **environment).environment
        known = self.segments()
        with ThreadPoolExecutor(1) as pool:
            command = pool.submit(forking.run, [*launch, *words], cwd=site.folder, env=variables)
            if meanwhile:
                until(lambda: command.done() or self.segments() - known, 120, what="a segment")
                for _ in meanwhile:
                    wait([command], WRITE_SECONDS)
            if words == ["backup", "stream"]:
                until(lambda: command.done() or pid_file.read_text(), 120, what="the recorder")
                wait([command], 0 if meanwhile else RECORDER_SECONDS)
                with suppress(ProcessLookupError):
                    if not command.done():
                        os.kill(int(pid_file.read_text()), signal.SIGTERM)
        done = command.result()
        return Ended(done.returncode, done.stdout, done.stderr)

    def segments(self):
        return set(self.home.glob("first/prod.stream/*/*.seg"))

    def pass_time(self, seconds):
        self.seconds_back = max(0, self.seconds_back - seconds)

    def call(self, site, method, credentials=None, **request):
        """Use etcd's JSON gateway, and nothing of etcdpilot."""
        ca, certificate, key = credentials or site.credentials
        (self.home / "client.pem").write_bytes(certificate + key)
        context = ssl.create_default_context(cadata=ca.decode())
        context.load_cert_chain(self.home / "client.pem")
        port = self.ports[site.number][0]
        connection = http.client.HTTPSConnection("127.0.0.1", port, timeout=60, context=context)
        with closing(connection):
            connection.request("POST", f"/v3/kv/{method}", json.dumps(request))
            answer = connection.getresponse()
            assert answer.status == 200, answer.read()
            return json.load(answer)

    def cluster_id(self, site):
        header = self.call(site, "range", key=encoded("/"))["header"]
        return f"{int(header['cluster_id']):x}"

    def write(self, site, key, value):
        if value is None:
            answer = self.call(site, "deleterange", key=encoded(key))
        else:
            answer = self.call(site, "put", key=encoded(key), value=encoded(value))
        return int(answer["header"]["revision"])

    def compact(self, site, revision):
        self.call(site, "compaction", revision=revision, physical=True)

    def keys(self, site):
        answer = self.call(site, "range", key=encoded("\0"), range_end=encoded("\0"))
        return {decoded(x["key"]): decoded(x.get("value", "")) for x in answer.get("kvs", ())}

    def accepts(self, site, credentials):
        try:
            return bool(self.call(site, "range", credentials, key=encoded("/")))
        except OSError:
            return False

    def wipe(self, site):
        kill_members(site.folder)
        shutil.rmtree(site.folder / "members", ignore_errors=True)


def kill_members(path):
    folder = Folder.at(path)
    for pid in folder.members().values():
        os.kill(pid, signal.SIGKILL)
    until(lambda: not folder.members(), 60, what="the end of etcd")


def encoded(text):
    return base64.b64encode(text.encode()).decode()


def decoded(text):
    return base64.b64decode(text).decode()


@contextmanager
def real_hosts():
    with tempfile.TemporaryDirectory(prefix="stores-") as root:
        yield RealHosts(Path(root) / "home")
