"""Git does not see the keys and the data of a local member."""

import subprocess

from etcdpilot.hosts.local_host import LocalHost
from etcdpilot.model.spec.host_files import FileToWrite


async def files_that_git_sees(repository, home):
    subprocess.run(["git", "init", "-q", repository], check=True)
    (repository / "cluster.yaml").touch()
    key = FileToWrite(str(home / "tls/server.key"), 0o600, "", b"key")
    await LocalHost("a", str(home), str(home / "data")).write([key], user="")
    listing = ["git", "-C", repository, "ls-files", "--others", "--exclude-standard"]
    return subprocess.run(listing, check=True, capture_output=True, text=True).stdout.split()


async def test_the_folder_of_a_member_is_ignored(tmp_path):
    assert await files_that_git_sees(tmp_path, tmp_path / "members/a") == ["cluster.yaml"]


async def test_a_folder_that_the_user_has_chosen_is_not_hidden(tmp_path):
    assert "cluster.yaml" in await files_that_git_sees(tmp_path, tmp_path)
