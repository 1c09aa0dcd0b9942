"""A unit with flags can also read an environment file of the user. etcd does not start if both set
the same option."""

from __future__ import annotations

from copy import replace

from etcdpilot.clusterfile.load import load
from etcdpilot.model.spec.cluster_spec import ServiceStyle
from etcdpilot.model.spec.host_files import FileObservation, Text
from etcdpilot.planning.checks.file_differences import option_refusals
from etcdpilot.rendering.unit import HEADER
from tests.unit.clusters import SERVICE, cluster, member, observation, planning_input
from tests.unit.planning.sample_hosts import GOOD, MEMORY, host

PATH = "/etc/etcd/etcd.conf"


def refusals(text: str) -> list[str]:
    wanted = cluster(
        member(0, service=replace(SERVICE, style=ServiceStyle.FLAGS, users_env_file=PATH))
    )
    there = FileObservation(PATH, 0o644, "root", len(text), Text(text).sha256, text)
    found = option_refusals(
        planning_input(wanted, observation(host(GOOD, there)), MEMORY), formed=True
    )
    return [f"{each.what} {each.remedy}" for each in found]


def test_the_environment_file_of_the_user_may_set_other_options() -> None:
    assert refusals("# mine\nETCD_LOG_LEVEL=debug\nPEER_NAME=a\n") == []


def test_an_option_in_both_the_environment_file_and_the_unit_is_refused() -> None:
    (refusal,) = refusals('ETCD_LOG_LEVEL=debug\nETCD_NAME="a"\nETCD_DATA_DIR=/x\n')
    assert f"{PATH} on the host of etcd-0 sets ETCD_NAME and ETCD_DATA_DIR" in refusal
    assert "Remove these lines" in refusal


def test_the_environment_file_of_the_user_may_not_set_options_that_etcdpilot_refuses() -> None:
    """With its log in another directory, the member would not start after a power cut."""
    (refusal,) = refusals("ETCD_WAL_DIR=/wal\nETCD_LOG_LEVEL=debug\nETCD_FORCE_NEW_CLUSTER=true\n")
    assert "sets ETCD_WAL_DIR and ETCD_FORCE_NEW_CLUSTER, which is not allowed" in refusal


def test_an_environment_file_that_the_running_unit_needs_is_not_emptied() -> None:
    (refusal,) = refusals(f"{HEADER}ETCD_NAME=a\n")
    assert (
        "Remove these lines" not in refusal and "Remove `env-file` from the cluster file" in refusal
    )


def test_the_environment_file_belongs_to_the_user_only_if_options_are_flags() -> None:
    text = (
        "name: a\netcd: {{version: 3.5.37, source: {{directory: /x}}}}\n"
        "hosts: {{service: {{style: {}, env-file: /etc/etcd.env}}}}\nmembers: [{{name: a, host: h}}]\n"
    )
    read = {
        style: load(text.format(style)).spec.members[0].service.users_env_file
        for style in ("flags", "mixed")
    }
    assert read == {"flags": "/etc/etcd.env", "mixed": ""}
