"""One session with a local cluster, which asks for all JSON output and all web pages.

The same session runs with a released commit, to record it, and with today's code. A command that
a release does not have prints no JSON, and so adds nothing to its record.
"""

from __future__ import annotations

import json
import os
import re
import shlex
import shutil
import signal
import urllib.error
import urllib.request
from collections import defaultdict
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path

from lab.support.local.ports import first_port, take_port
from lab.support.waits import until
from tests.released.facts import fields_of
from tests.released.program import ETCD, Program

# The certificates outlive this project, so that no record expires.
CLUSTER = """\
name: dev
etcd:
  version: {version}
  source: {{directory: {etcd}}}
hosts: {{kind: local}}
tls: {{lifetime: {{ca: 99y, leaf: 98y}}}}
backup: {{store: "file://{folder}/backups"{more}}}
members:
"""
KEYS = {"/app/a": "1", "/app/b": "zwei"}

LOOKING = """\
version
explain I1
status
doctor
top --no-writes
journal
member list
upkeep run --check
upkeep status
check perf --seconds 3 --busy
lint etcd.env
dns records --domain example.test
pki status
pki check state/client.crt --ca state/ca.crt
pki client app --out app
backup save
backup list
backup verify
backup show latest
backup show latest --keys --values
backup show latest --sizes
backup diff backups/first.db latest
backup drill --members 1
backup prune --keep-last 1 --yes
kv put /app/a 3
kv get /app/a
kv get /app --prefix
kv ls /app
kv history /app/a
kv diff /app keys.jsonl
kv del /app --prefix --yes
kv import keys.jsonl
"""
PAGES = "overview members plans timeline space certificates backups keys key?key=/app/a"
UNSTEADY = (
    r"^\.on\b",  # what a step waits for
    r"\.warnings\[|^\.unfinished\[",
    r"\.(placeholders|details|unchecked)\[|\.status\.worst\.",  # only some findings have them
    r"\.last_hour\[",  # slow requests and elections
    r"^(\.events)?\[]\.members\[|^\.prefixes\[|]\.(memory|read|quota)=",  # not yet measured
    r"]\.(cpu|fsync|requests)=",  # rates need two readings
)


def free_ports() -> list[int]:
    found = (port for port in range(first_port() + 200, first_port() + 2000) if take_port(port))
    return [next(found) for _ in range(8)]


def is_steady(subject: str, field: str) -> bool:
    """False for fields that depend on how fast the machine is, or on what is worth a warning."""
    if subject.startswith(("json top", "json check perf")):
        return bool(re.fullmatch(r"\.\w+|\.(members\[]|quorum)\.\w+", field))
    return not any(re.search(each, field) for each in UNSTEADY)


class Session:
    def __init__(self, program: Program, etcd: Path, ports: Sequence[int]) -> None:
        """`ports`: two for each of three members, and one for each of the two web servers."""
        self.program, self.etcd, self.ports = program, etcd, ports
        self.folder = program.folder.path
        self.facts: dict[str, list[str]] = defaultdict(list)

    def run(self, line: str, code: int | None = 0) -> str:
        return self.program.run("--state", "state", *shlex.split(line), code=code)

    def note(self, subject: str, text: str) -> None:
        """The fields of one JSON document, or of one in each line."""
        with suppress(ValueError):
            one_per_line = text.startswith('{"')
            for document in text.splitlines() if one_per_line else [text]:
                found = fields_of(json.loads(document))
                self.facts[subject] += (each for each in found if is_steady(subject, each))

    def note_json(self, line: str, code: int | None = None) -> None:
        self.note(f"json {line}", self.run(f"-o json {line}", code))

    def plan(self) -> None:
        assert ETCD is not None
        said = self.run("state new-key recovery.key", code=None)
        key = re.search(r"recovery-key: [^}]+", said)
        more = f", {key[0]}" if key else ""
        text = CLUSTER.format(version=ETCD.version, etcd=self.etcd, folder=self.folder, more=more)
        for place in range(3):
            client, peer = self.ports[2 * place : 2 * place + 2]
            text += f"  - {{name: etcd-{place}, client-port: {client}, peer-port: {peer}}}\n"
        (self.folder / "cluster.yaml").write_text(text)
        self.note_json("plan --out plan.json", code=0)

    def build(self) -> None:
        self.note_json("apply plan.json --yes", code=0)
        for key, value in KEYS.items():
            self.run(f"kv put {key} {value}")
        self.run("backup save")
        self.run("backup save backups/first.db")
        self.run("state export state.export")
        (self.folder / "keys.jsonl").write_text(self.run("kv export /app"))
        self.note("json kv export", (self.folder / "keys.jsonl").read_text())

    def look(self) -> None:
        (self.folder / "etcd.env").write_text("ETCD_NAME=a\nETCD_DATA_DIRR=/data\n")
        self.run("kv put /app/b 2")
        for line in LOOKING.splitlines():
            self.note_json(line)
        self.discovery()
        if "dashboard" in self.program.run("--help"):
            self.dashboard()

    def repair(self) -> None:
        """Repair a member without its WAL, beside an edit that was never applied."""
        file = self.folder / "cluster.yaml"
        applied = file.read_text()
        file.write_text(applied.replace("etcd:\n", "etcd:\n  options: {log-level: warn}\n"))
        self.run("member move-leader etcd-0")  # so that no election changes the findings
        os.kill(self.program.folder.members()["etcd-1"], signal.SIGKILL)
        until(lambda: "etcd-1" not in self.program.folder.members(), 60)
        shutil.rmtree(self.folder / "members/etcd-1/data/member/wal")
        self.note_json("repair", code=3)
        self.note_json("repair --yes", code=0)
        file.write_text(applied)

    def end(self) -> None:
        has_repair = self.program.offers("repair")
        if has_repair:
            self.repair()
        self.note_json("restore latest --yes --yes-i-mean dev", code=0)
        self.note_json("down --yes --yes-i-mean dev", code=0)
        if has_repair:
            self.note_json("repair --data-dir members/etcd-0/data --rebuild --yes", code=0)
        self.note_json("destroy --yes-i-mean dev")
        self.note("json up", self.program.run("-o", "json", "up", "other", "--members", "1"))
        self.program.folder.close()

    def discovery(self) -> None:
        port = self.ports[6]
        with self.serving(
            port, "discovery", "serve", f"--listen=127.0.0.1:{port}", "--data=tokens"
        ):
            web = Browser(self, port)
            web.ask("GET", "/health")
            web.ask("PUT", "/new?size=3")
            token = web.ask("GET", "/new?size=3").strip().rpartition("/")[2]
            for prefix in ("", "/v2/keys", "/v2/keys/_etcd/registry", "/v2/keys/discovery"):
                web.ask("GET", f"{prefix}/{token}/_config/size")
            web.ask("PUT", f"/{token}/1a?prevExist=false", "value=a%3Dhttp://127.0.0.1:1")
            for path in ("", "/1a", "/1b", "?wait=true&recursive=true&waitIndex=1"):
                web.ask("GET", f"/{token}{path}")

    def dashboard(self) -> None:
        port = self.ports[7]
        with self.serving(port, "--state", "state", "dashboard", f"--port={port}"):
            web = Browser(self, port)
            link = self.program.run("dashboard", f"--port={port}", "--new-link")
            web.ask("GET", f"/login/{link.strip().rpartition('/')[2]}", title="/login/WORD")
            until(lambda: "etcd-2" in web.fetch("GET", "/c/dev/members.json")[1], 60)
            until(lambda: '"rule"' in web.fetch("GET", "/c/dev/overview.json")[1], 60)
            for path in ("/", "/clusters.json", "/c/dev/", "/files/style.css", "/files/page.js"):
                web.ask("GET", path)
            for page in (*PAGES.split(), "plan?do=restart"):
                name, mark, query = page.partition("?")
                web.ask("GET", f"/c/dev/{page}")
                web.ask("GET", f"/c/dev/{name}.json{mark}{query}")
            web.ask("GET", "/events", read=False)
            for path in ("plan", "backups", "key", "plans/1/stop"):
                web.ask("POST", f"/c/dev/{path}", "")
            web.ask("POST", "/logout", "")

    @contextmanager
    def serving(self, port: int, *words: str) -> Iterator[None]:
        with self.program.begin(*words) as server:
            try:
                until(lambda: Browser(self, port).answers(), 60)
                yield
            finally:
                server.terminate()


class Browser:
    def __init__(self, session: Session, port: int) -> None:
        self.session, self.base = session, f"http://127.0.0.1:{port}"
        self.opener = urllib.request.build_opener(
            urllib.request.ProxyHandler({}), urllib.request.HTTPCookieProcessor()
        )

    def answers(self) -> bool:
        try:
            self.fetch("GET", "/")
        except OSError:
            return False
        return True

    def fetch(self, method: str, path: str, body: str | None = None, read: bool = True):
        data = None if body is None else body.encode()
        request = urllib.request.Request(
            self.base + path, data, {"Origin": self.base}, method=method
        )
        try:
            answer = self.opener.open(request, timeout=60)
        except urllib.error.HTTPError as error:
            answer = error
        with answer:
            return answer.status, answer.read().decode() if read else ""

    def ask(self, method: str, path: str, body=None, *, title: str = "", read: bool = True) -> str:
        status, text = self.fetch(method, path, body, read)
        subject = f"route {method} {title or re.sub('[0-9a-f]{32}', 'TOKEN', path)}"
        self.session.facts[subject].append(str(status))
        self.session.note(subject, text)
        return text
