"""`apply` is repeated while systemd is still stopping a member for the first run."""

from __future__ import annotations

import shlex

from lab.hosts.installations.own_cluster import Site, pid
from lab.support.waits import until


def test_apply_finishes_a_restart_while_the_old_process_is_still_ending(three_hosts, tmp_path):
    host = three_hosts.hosts[0]
    site = Site(three_hosts, tmp_path / "site").init(host.address)
    site.edit(("mode: mutual", "mode: off")).apply()
    site.edit(("8GiB", "4GiB"))
    before = pid(host)
    # etcd waits some seconds for a watcher to leave.
    watch = (
        f"exec 3<>/dev/tcp/{host.address}/2379; "
        r"printf 'POST /v3/watch HTTP/1.1\r\nHost: etcd\r\nContent-Length: 33\r\n\r\n' >&3; "
        """printf '{"create_request":{"key":"aw=="}}' >&3; read -r _ <&3; """
        "systemctl restart --no-block etcd; sleep 30"
    )
    host.run(f"systemd-run --quiet --no-block bash -c {shlex.quote(watch)}")
    until(lambda: host.show("etcd", "ActiveState") == "deactivating" or pid(host) != before)
    site.apply()
    assert pid(host) != before
    assert site.healthy() and site.has_nothing_to_do()
