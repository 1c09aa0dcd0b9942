"""A session of a team: a shared state, encrypted backups, recorded changes, and unfinished work.
Its cluster has one member."""

from __future__ import annotations

import json
import re

from lab.support.waits import until
from tests.released.program import ETCD
from tests.released.session import KEYS, Browser, Session

CLUSTER = """\
name: dev
etcd:
  version: {version}
  source: {{directory: {etcd}}}
hosts: {{kind: local}}
tls: {{lifetime: {{ca: 99y, leaf: 98y}}}}
state:
  store: {folder}/shared
  encrypt-to: [{key}]
backup:
  store: {folder}/backups
  encrypt-to: [{key}]
  recovery-key: {key}
  stream: true
members:
  - {{name: etcd-0, client-port: {ports[0]}, peer-port: {ports[1]}}}
"""
RECORDED_KEY, RECORDED_VALUE = "/app/c", "only-in-a-segment"

LOOKING = """\
logs etcd-0 --last 5
state history
backup list
backup verify
kv get /app/c --at latest
kv del /app --prefix --dry-run
kv undo /app/a --revision 2 --yes
"""


class TeamSession(Session):
    def __init__(self, *arguments) -> None:
        super().__init__(*arguments)
        self.program.folder.environment["ETCDPILOT_DECRYPT_WITH"] = str(self.folder / "team.key")

    def is_possible(self) -> bool:
        return "share" in self.program.run("state", "--help").split()

    def note_json(self, line: str, code: int | None = 0) -> None:
        self.note(f"json of a team {line}", self.run(f"-o json {line}", code))

    def build(self) -> None:
        self.note_json("state new-key team.key")
        key = re.search(r"age1\w+", (self.folder / "team.key").read_text())[0]
        text = CLUSTER.format(
            version=ETCD.version, etcd=self.etcd, folder=self.folder, key=key, ports=self.ports
        )
        (self.folder / "cluster.yaml").write_text(text)
        self.note_json("state share --yes")
        self.run("apply --yes")
        for name, value in KEYS.items():
            self.run(f"kv put {name} {value}")
        self.note_json("backup save")
        self.record_a_change()

    def record_a_change(self) -> None:
        with self.program.begin("--state", "state", "backup", "stream") as recorder:
            try:
                until(lambda: self.recorded("/app/a") == KEYS["/app/a"], 60)
                self.run(f"kv put {RECORDED_KEY} {RECORDED_VALUE}")
                until(lambda: self.recorded(RECORDED_KEY) == RECORDED_VALUE, 60)
            finally:
                recorder.terminate()

    def recorded(self, key: str) -> str:
        return self.run(f"kv get {key} --at latest --raw", code=None).strip()

    def look(self) -> None:
        self.run("kv put /app/a 2")
        for line in LOOKING.splitlines():
            self.note_json(line)
        self.dashboard()

    def dashboard(self) -> None:
        """Open the pages that the other session leaves out, and wait for a stored reading."""
        port = self.ports[7]
        backup = json.loads(self.run("-o json backup list"))["backups"][0]["name"]
        pages = {"member": "name=etcd-0", "backup": f"name={backup}", "undo": f"backup={backup}"}
        with self.serving(port, "--state", "state", "dashboard", f"--port={port}"):
            web = Browser(self, port)
            link = self.program.run("dashboard", f"--port={port}", "--new-link")
            web.fetch("GET", f"/login/{link.strip().rpartition('/')[2]}")
            until(lambda: self.history()["readings"], 60)
            for page, query in pages.items():
                for path in (f"/c/dev/{page}", f"/c/dev/{page}.json"):
                    web.ask("GET", f"{path}?{query}", title=path, read=False)
            web.ask("POST", "/c/dev/undo", "")

    def history(self) -> dict[str, list]:
        return self.program.inspect("history", str(self.folder / "state-home"))

    def begin_a_rotation(self) -> None:
        self.run("pki rotate-ca --until trusted --yes")
