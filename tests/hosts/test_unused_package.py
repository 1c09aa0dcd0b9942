"""Debian's package deletes /var/lib/etcd when it is purged, whoever has data there."""

from lab.hosts.host_packages import install_packages
from lab.hosts.installations.own_cluster import Site
from lab.support.extent import only_long


@only_long
def test_after_the_advice_of_doctor_a_purge_is_harmless(lab, tmp_path):
    lab.clean(1)
    site, host = Site(lab, tmp_path).init(), lab.hosts[0]
    site.apply()
    site.run("kv", "put", "key", "kept")
    install_packages(host, "etcd-server")

    def warnings():
        return [x for x in site.json_output("doctor")["findings"] if x["rule"] == "HOST-015"]

    (warning,) = warnings()
    for command in warning["commands"]:
        host.run(command["line"])
    assert warnings() == []
    host.run("dpkg --purge etcd-server")
    assert site.has_nothing_to_do()
    host.run("systemctl restart etcd")
    assert "kept" in site.run("kv", "get", "key").stdout
