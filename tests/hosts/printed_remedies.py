"""Runs the remedy of a finding on test hosts."""

import shlex

from lab.generators.broken.containers.reader import edit_files
from tests.hosts.host_option import lines_of

SETTINGS = "/etc/default/etcd"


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
