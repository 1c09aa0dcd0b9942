"""Runs the remedy of a finding on test hosts."""

import shlex

from tests.hosts.host_option import lines_of

SETTINGS = "/etc/default/etcd"


def edit_files(finding, host):
    for edit in (each for each in finding["edits"] if each["kind"] == "file"):
        file = host.root / edit["path"][1:]
        lines = file.read_text().splitlines() if file.exists() else []
        for change in reversed(edit["changes"]):
            lines[change["line"] - 1 : change["line"] - 1 + len(change["old"])] = change["new"]
        file.write_text("\n".join(lines) + "\n")


def follow(finding, site, host):
    for line in lines_of(finding):
        if line == "systemctl daemon-reload":
            edit_files(finding, host)
        if line.startswith("etcdpilot "):
            site.run(*shlex.split(line)[1:], "--yes")
        elif "member promote" in finding["remedy"]:
            host.run(line)
        else:  # a member is ready only when it has a quorum
            host.run(line.replace("systemctl start", "systemctl start --no-block"))
