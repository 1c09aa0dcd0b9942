"""What programs of systems other than Debian print."""

from __future__ import annotations

import pytest

from etcdpilot.hosts.connection.route_hints import mentions_proxy
from etcdpilot.hosts.processes import is_of, words_of
from etcdpilot.model.state.observation import Process

FOLDER = "/Users/me/My Project/it's - new"


@pytest.mark.parametrize(
    "words",
    [
        [f"{FOLDER}/bin/etcd", "--name=etcd-0", f"--data-dir={FOLDER}/data", "--enable-pprof"],
        ["etcd", "--name", "etcd-0", "--data-dir", f"{FOLDER}/data"],
        ["/bin/sh", f"{FOLDER}/run.sh"],
    ],
)
def test_a_member_in_a_folder_with_spaces_is_found_in_the_output_of_ps(words: list[str]) -> None:
    found = words_of(" ".join(words))
    assert found == words
    assert is_of(Process(1, found[0], tuple(found[1:]), ()), f"{FOLDER}/run.sh", f"{FOLDER}/data")


def test_a_jump_host_is_noticed_in_an_included_file(tmp_path, monkeypatch) -> None:
    monkeypatch.setenv("HOME", str(tmp_path))
    config, included = tmp_path / ".ssh/config", tmp_path / ".ssh/conf.d/work"
    included.parent.mkdir(parents=True)
    config.write_text("Include missing conf.d/*\n")
    included.write_text("Include config\n# ProxyJump bastion\n")
    assert not mentions_proxy(config)
    included.write_text("Host db\n  ProxyCommand ssh -W %h:%p bastion\n")
    assert mentions_proxy(config)
