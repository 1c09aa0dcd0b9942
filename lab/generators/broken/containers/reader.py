"""Does what etcdpilot prints, literally. It knows nothing of the mistake, and acts on no prose."""

from __future__ import annotations

import json
import re
import shlex
import subprocess
from collections import defaultdict

from lab.generators.broken.containers.stage import Stage
from lab.generators.broken.judge import Finding
from lab.generators.broken.program import TIME_LIMIT
from lab.generators.broken.repairs import answer_to
from lab.hosts import Host

ASKING = ("repair", "member", "recover", "restore")
MOST_ANSWERS = 3


def edit_files(finding: Finding, host: Host) -> None:
    """Make all its diffs, from the last line up. Each must fit the file."""
    changes = defaultdict(list)
    for edit in (each for each in finding.get("edits", ()) if each["kind"] == "file"):
        changes[edit["path"]] += edit["changes"]
    for path, own in changes.items():
        file = host.root / path[1:]
        lines = file.read_text().splitlines() if file.exists() else []
        for change in sorted(own, key=lambda each: -each["line"]):
            place = slice(change["line"] - 1, change["line"] - 1 + len(change["old"]))
            assert lines[place] == change["old"], change
            lines[place] = change["new"]
        file.write_text("\n".join(lines) + "\n")


class Reader:
    def __init__(self, stage: Stage, program: str) -> None:
        self.stage, self.program = stage, program
        self.transcript = ""

    def pilot(self, *words: str) -> tuple[int, str, str]:
        lab, host, argv = self.stage.lab, self.stage.host, [self.program, *words]
        try:
            if self.stage.case.design.over_ssh:
                argv += [] if "--host" in words else ["--host", host.address]
                done = lab.run_etcdpilot(argv, cwd=lab.home, timeout=TIME_LIMIT)
            else:
                script = f"timeout -s KILL {TIME_LIMIT} {shlex.join(argv)}"
                done = host.run(script, check=False, timeout=2 * TIME_LIMIT)
        except subprocess.TimeoutExpired:
            return -1, "", f"did not end within {TIME_LIMIT} s"
        return done.returncode, done.stdout, done.stderr

    def findings(self) -> list[Finding]:
        """An error that `doctor` prints in place of findings counts as one."""
        _, printed, errors = self.pilot("doctor", "-o", "json")
        document = json.loads(printed or "{}")
        blank = {"rule": "", "where": "", "what": errors, "why": "", "remedy": "", "commands": []}
        return document.get("findings", [blank | {"severity": "error"} | document.get("error", {})])

    def command(self, *words: str) -> int:
        """Run etcdpilot, and answer its questions."""
        answers = ["--yes"] if words[0] in ASKING else []
        for _ in range(MOST_ANSWERS):
            code, printed, errors = self.pilot(*words, *answers)
            self.transcript += f"$ etcdpilot {shlex.join([*words, *answers])}\n{printed}{errors}"
            new = answer_to(printed + errors, self.stage.case, answers)
            if not (code and new and words[0] == "repair"):
                break
            answers += new
        return code

    def follow(self, finding: Finding) -> None:
        """Other programs run outside the project's directory, and without its variables."""
        self.transcript += "{rule} {where}: {what} {why}\nTo do: {remedy}\n".format_map(finding)
        edit_files(finding, self.stage.host)
        for line in (x["line"] for x in finding["commands"] if not x["placeholders"]):
            if line.startswith("etcdpilot doctor"):
                continue  # the next round
            if line.startswith("etcdpilot "):
                code = self.command(*shlex.split(line)[1:])
            else:
                done = self.stage.host.run(line, check=False, timeout=TIME_LIMIT)
                code = done.returncode
                self.transcript += f"failed: {done.stderr[-500:]}\n" if code else ""
            if code:
                return
            if creation := re.search(r"docker run -d --name (\S+) .*", line):
                self.stage.runs[creation[1]] = creation[0]
