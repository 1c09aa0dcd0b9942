"""`doctor --host` tells apart the reasons for which a member does not answer."""

import json
import signal

from lab.hosts.installations.foreign_layouts import DEBIAN, build
from lab.hosts.installations.own_cluster import Site
from lab.support.extent import only_long
from lab.support.waits import until
from tests.hosts.adopted_clusters import ETCD
from tests.hosts.host_option import selecting, wait_until_healthy

LIMIT = (
    "mkdir -p /etc/systemd/system/etcd.service.d && cd /etc/systemd/system/etcd.service.d && "
    "printf '[Service]\\nLimitNOFILE=300\\n' > files.conf && systemctl daemon-reload && systemctl restart etcd"
)
LEAK = (
    "for _ in {1..170}; do exec {file}<>/dev/tcp/$1/2379; printf 'GET /version HTTP/1.1\\r\\nHost: a\\r\\n\\r\\n' >&$file; "
    "done; touch /run/leaked; sleep 600"
)


@only_long
def test_leaked_connections_and_a_frozen_process_are_no_missing_leader(three_hosts, tmp_path):
    host, client, _ = three_hosts.hosts
    build([host], DEBIAN, ETCD["3.5.30"])
    host.run(LIMIT)
    site = Site(three_hosts, tmp_path / "site")
    wait_until_healthy(site, [host])

    def errors():
        printed = site.run("doctor", *selecting([host]), "-o", "json", code=None).stdout
        return [
            x for x in json.loads(printed)["findings"] if x["severity"] in ("critical", "error")
        ]

    client.run(
        f"cat > /run/leak <<'END'\n{LEAK}\nEND\nsystemd-run -u leak bash /run/leak {host.address}"
    )
    until(lambda: client.run("test -e /run/leaked", check=False).returncode == 0, 60)
    findings = errors()
    assert findings[0]["rule"] == "HOST-002" and client.address in findings[0]["what"]
    status = site.run("status", *selecting([host]), code=None)
    assert "no leader" not in json.dumps(findings) + status.stdout

    client.run("systemctl stop leak")
    host.kill("etcd", signal.SIGSTOP)
    findings = errors()
    assert "suspended" in findings[0]["what"]
    assert not [x for x in ("no leader", "firewall", "DATA-", "TLS-") if x in json.dumps(findings)]
