"""A cluster that was built by hand, for tests of `repair --host`."""

import re
import shlex
from copy import replace

from lab.hosts.installations.foreign_layouts import DEBIAN
from lab.hosts.installations.own_cluster import ETCD
from lab.support.waits import until
from tests.hosts.host_option import selecting
from tests.hosts.tutorial_cluster import KEYS, Tutorial

USUAL = replace(DEBIAN, service=DEBIAN.service.replace("on-abnormal", "on-failure\nRestartSec=10"))
WIPE = f"rm -rf {USUAL.data}/member"


def files_of(host):
    """List what an installer writes: units, settings, certificates and programs."""
    places = "/etc /opt /usr/local /lib/systemd/system"
    return host.output_of(f"find {places} -type f -ipath '*etcd*' -printf '%p %s %C@\\n' | sort")


class Broken(Tutorial):
    def run(self, *words, **more):
        home = {"XDG_STATE_HOME": str(self.folder / "state")}
        return super().run(*words, env=home, **{"timeout": 300, **more})

    def repair(self, *answers, code=0):
        words = ("--yes", *selecting(self.hosts), "--etcd-dir", str(ETCD.directory), *answers)
        done = self.run("repair", *words, code=code)
        print(done.stdout, done.stderr)
        return done.stdout + done.stderr

    def assert_whole(self):
        self.check_health(*selecting(self.hosts))
        kept = self.json_output("kv", "get", "/kept/", "--prefix", *selecting(self.hosts[-1:]))
        assert len(kept["kvs"]) == KEYS
        assert not any(self.folder.glob("state/**/cluster.yaml"))

    def adopt_as_advised(self, said):
        """Run `adopt` and the commands after it, as `repair` has printed them."""
        lines = re.findall(r"(?m)^ +etcdpilot (.*)$", said[said.rindex("  etcdpilot adopt ") - 2 :])
        adopting, redirection = lines[0].split(" > ")
        assert redirection == self.file.name
        self.write(self.run(*shlex.split(adopting)).stdout)
        for line in lines[1:]:
            self.run(*shlex.split(line), "--yes")

    def restart_after(self, script, *hosts):
        self.stop(*hosts)
        for host in hosts or self.hosts:
            host.run(f"{script}; systemctl daemon-reload")
        self.start(*hosts)

    def wait_for_failure(self, *hosts):
        for host in hosts or self.hosts:
            until(lambda host=host: host.show("etcd", "Result") != "success", 60)

    def write_keys_again(self, host):
        puts = "".join(f"put /kept/{number} x\n" for number in range(KEYS))
        until(lambda: self.etcdctl(f"txn <<END\n\n{puts}\n\nEND", at=host), 60)
