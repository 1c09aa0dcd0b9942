"""`doctor --host` reads the times of elections from the journal, and counts a member's files."""

import json
import re
import signal

from lab.hosts.installations.foreign_layouts import DEBIAN, build
from lab.hosts.installations.own_cluster import Site
from lab.support.extent import only_long
from lab.support.waits import until
from tests.hosts.adopted_clusters import ETCD


@only_long
def test_a_paused_leader_and_piled_up_files_are_reported(three_hosts, tmp_path):
    hosts = three_hosts.hosts
    build(hosts, DEBIAN, ETCD["3.4.23"])

    def leaders():
        return [x for x in hosts if "became leader" in x.output_of("journalctl -u etcd")]

    (leader,) = until(leaders, 60)
    for host in hosts:
        until(lambda host=host: host.show("etcd", "ActiveState") == "active", 60)
    leader.kill("etcd", signal.SIGSTOP)
    until(lambda: len(leaders()) > 1, 60)
    leader.kill("etcd", signal.SIGCONT)
    leader.run(f"cd {DEBIAN.data}/member/snap && touch $(seq -f %g.snap 70)")
    addresses = ",".join(host.address for host in hosts)
    site = Site(three_hosts, tmp_path / "site")
    said = site.run("doctor", "--host", addresses, "-o", "json", code=None).stdout
    findings = {each["rule"]: each["what"] for each in json.loads(said)["findings"]}
    assert re.search(r"\d\d:\d\d:\d\d", findings["CLU-012"]) and "WAL" in findings["CONS-013"]
