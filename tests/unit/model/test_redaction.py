"""Evidence has no secrets, no values of keys, and no control characters."""

import shlex

import pytest

from etcdpilot.model.redaction import redacted, redacted_command


@pytest.mark.parametrize(
    "line",
    [
        "using VAULT_ROLE=hush",
        "export ETCD_ROOT_PASSWORD='hush hush'",
        "ETCD_INITIAL_CLUSTER_TOKEN=hush",
        "https_proxy=http://hush:3128",
        'login failed: {"password": "hush"}',
        "cannot reach https://root:hush@store:2379",
        "k3s server --token hush",
        "header Authorization: Basic hush",
        "-----BEGIN EC PRIVATE KEY-----\nhush\n-----END EC PRIVATE KEY-----",
        "+ etcdctl user add root:hush",
        "++ openssl passwd hush",
        "+ : hush",
        "+ pw=hush",
        "+ [[ hush == '' ]]",
        "+ '[' -n hush ']'",
        "+(start.sh:12): main(): login hush",
        "+ [12:00:01] login hush",
        "+zsh:1> login hush",
        "first line\n+ login hush",
        "start.sh:7: etcdctl user add 'root:so hush'",
        "[7] echo hush",
        "> ctl --user 'root:so hush' get a",
        'put:<key:"/a" value:"hush">',
    ],
)
def test_a_secret_in_a_line_is_hidden(line):
    assert "hush" not in redacted(line)


@pytest.mark.parametrize(
    "line",
    [
        "ETCD_DATA_DIR=/var/lib/etcd is not writable",
        "open /etc/etcd/pki/server.key: permission denied",
        "+ /usr/local/bin/etcd",
        "member 8e9e05c52164694d has already been bootstrapped",
    ],
)
def test_what_helps_stays(line):
    assert redacted(line) == line


def test_a_line_cannot_control_the_terminal():
    assert redacted("a\x1b[2J\r\nb\x07\x9b").isprintable()


@pytest.mark.parametrize(
    "command",
    [
        "etcd --name a --initial-cluster-token hush",
        "etcd --name a --unknown=hush --other hush",
        "etcdctl --name a --user root:hush endpoint health",
        "etcdctl --name a -uroot:hush",
        "etcdctl --name a user add root:hush",
        "/start.sh --name a hush",
        "sh -euc 'echo hush | etcdctl --name a user add root; curl http://root:hush@a -p hush'",
        "sh -c 'etcdctl --name a user passwd root <<< /hush'",
        "sh -c 'MINE=\"hush hush\" etcd --name a --discovery=https://d/hush'",
    ],
)
def test_a_command_line_keeps_only_values_that_are_known_to_be_public(command):
    shown = " ".join(redacted_command(shlex.split(command)))
    assert "hush" not in shown and "--name a" in shown


def test_an_error_after_the_word_for_a_secret_is_no_secret():
    line = "Failed to determine user credentials: No such process"
    assert redacted(line) == line
