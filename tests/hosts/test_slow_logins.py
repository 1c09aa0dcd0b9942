"""A host whose login waits, as for DNS or LDAP, is not taken for lost."""

import pytest

from lab.hosts.installations.own_cluster import Site
from lab.support.extent import only_long
from tests.hosts.host_option import selecting


@only_long
@pytest.mark.timeout(400)
def test_a_slow_login_is_awaited_once_the_host_has_answered(three_hosts, tmp_path):
    site = Site(three_hosts, tmp_path).init()
    site.apply()
    slow = three_hosts.hosts[2]
    slow.run("systemctl stop etcd")
    slow.run("echo 'account optional pam_exec.so /bin/sleep 10' >>/etc/pam.d/sshd")
    try:
        for selection in ((), selecting(three_hosts.hosts)):
            said = site.run("doctor", *selection, code=1).stdout
            assert "The member is down" in said
            assert "gone for good" not in said and "did not answer" not in said
    finally:
        slow.run("sed -i /pam_exec/d /etc/pam.d/sshd")
