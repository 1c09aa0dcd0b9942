"""Programs that etcdpilot starts on this machine do not get its passphrases."""

import pytest

from etcdpilot.hosts.foreign.this_machine import LocalMachine
from etcdpilot.releases.local_binaries import version_of


@pytest.fixture(autouse=True)
def variables(monkeypatch):
    monkeypatch.setenv("ETCDPILOT_PASSPHRASE", "s3cret")
    monkeypatch.setenv("DOCKER_CONTEXT", "rootless")


async def test_a_script_gets_the_variables_of_the_user_but_not_ours():
    script = 'echo "${ETCDPILOT_PASSPHRASE-unset} $DOCKER_CONTEXT"'
    assert await LocalMachine().run("printing variables", script) == b"unset rootless\n"


def test_a_binary_that_is_asked_for_its_version_gets_no_passphrase(tmp_path):
    etcd = tmp_path / "etcd"
    etcd.write_text('#!/bin/sh\necho "etcd Version: 3.6.${#ETCDPILOT_PASSPHRASE}"\n')
    etcd.chmod(0o755)
    assert str(version_of(etcd)) == "3.6.0"
