"""The settings that other programs need to use the cluster."""

from __future__ import annotations

from copy import replace

import pytest
import yaml

from etcdpilot.model.etcd.versions import Version
from etcdpilot.model.spec.consumers import Program
from etcdpilot.rendering.consumer_connections import ConsumerAccess, consumer_lines, too_old_for
from etcdpilot.rendering.consumer_settings import read_settings

URLS = ("https://10.0.1.10:2379", "https://10.0.1.11:2379")
SECURE = ConsumerAccess(URLS, "/pki/ca.crt", "/pki/client.crt", "/pki/client.key")


def test_kube_apiserver_gets_all_servers_and_the_certificate_parameters():
    assert consumer_lines(Program.KUBE_APISERVER, SECURE) == (
        "--etcd-servers=https://10.0.1.10:2379,https://10.0.1.11:2379",
        "--etcd-cafile=/pki/ca.crt",
        "--etcd-certfile=/pki/client.crt",
        "--etcd-keyfile=/pki/client.key",
    )


def test_flannel_gets_its_prefix_too():
    lines = consumer_lines(Program.FLANNEL, SECURE)
    assert lines[0].startswith("--etcd-endpoints=") and "--etcd-prefix=/k8s/network" in lines
    assert len(lines) == 5


def test_without_tls_there_are_no_certificate_parameters():
    assert consumer_lines(Program.KUBE_APISERVER, ConsumerAccess(("http://127.0.0.1:2379",))) == (
        "--etcd-servers=http://127.0.0.1:2379",
    )


def test_patroni_gets_a_section_that_yaml_reads():
    section = yaml.safe_load("\n".join(consumer_lines(Program.PATRONI, SECURE)))["etcd3"]
    assert section["hosts"] == ["10.0.1.10:2379", "10.0.1.11:2379"]
    assert (section["protocol"], section["cacert"], section["key"]) == (
        "https",
        "/pki/ca.crt",
        "/pki/client.key",
    )


@pytest.mark.parametrize(
    "program", [x for x in Program if x not in (Program.OTHER, Program.MILVUS)]
)
def test_the_settings_written_for_a_program_can_be_read_back(program: Program):
    with_login = replace(SECURE, user="shop", password='a: "b" #')
    access = with_login if program.uses_http else SECURE
    text = "\n".join(consumer_lines(program, access))
    assert read_settings(program, text) == access


@pytest.mark.parametrize(
    ("etcd", "kubernetes", "warned"),
    [
        ("3.1.8", "1.10", True),
        ("3.1.18", "1.10", False),
        ("3.4.21", "1.29", True),
        ("3.4.23", "1.29", False),
        ("3.5.1", "v1.29.3", True),
        ("3.5.30", "1.29", False),
        ("3.4.23", "1.31", True),
        ("3.5.10", "1.31", True),
        ("3.5.16", "1.34", False),
        ("3.5.16", "1.35", True),
        ("3.4.45", "1.35", True),
        ("3.6.18", "1.36", False),
        ("3.7.5", "1.34", False),
    ],
)
def test_an_etcd_release_that_is_too_old_for_kubernetes_gets_a_warning(
    etcd: str, kubernetes: str, warned: bool
):
    assert bool(too_old_for(Version.parse(etcd), kubernetes)) is warned


@pytest.mark.parametrize("kubernetes", ["newest", "0.9"])
def test_an_invalid_kubernetes_release_is_refused(kubernetes):
    with pytest.raises(ValueError, match=r"write for example 1\.29"):
        too_old_for(Version(3, 5, 30), kubernetes)
