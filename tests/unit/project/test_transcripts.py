"""The manual prints the transcripts as the tests have recorded them. `--rewrite` fills them in."""

import pytest

from tests.support import transcripts
from tests.support.transcripts import INCIDENTS, filled

SESSION = """\
$ etcdpilot doctor
It is down.

# The next morning.
$ etcdpilot repair --yes
Repaired.

$ etcdpilot kv get a
1
"""


def test_each_block_of_the_manual_equals_its_transcript(request):
    if request.config.getoption("--rewrite"):
        transcripts.fill_pages()
    stale = [page for page in transcripts.pages() if filled(page.read_text()) != page.read_text()]
    assert stale == [], f"To fill them in, run: pytest {request.node.nodeid} --rewrite"


def test_only_the_incidents_have_a_transcript():
    assert sorted(file.stem for file in transcripts.FOLDER.iterdir()) == sorted(INCIDENTS)


@pytest.mark.parametrize(
    ("commands", "shown"),
    [
        ("", SESSION),
        (" repair", "# The next morning.\n$ etcdpilot repair --yes\nRepaired.\n"),
        (" kv get, doctor", "$ etcdpilot doctor\nIt is down.\n\n$ etcdpilot kv get a\n1\n"),
    ],
)
def test_a_block_gets_the_commands_that_its_marker_names(tmp_path, commands, shown):
    (tmp_path / "night.txt").write_text(SESSION)
    page = f"<!-- transcript: night{commands} -->\n```text\n{{}}```\n\n```text\nother\n```\n"
    for before in ("", "old\n\noutput\n"):
        assert filled(page.format(before), tmp_path) == page.format(shown)


@pytest.mark.parametrize(
    "page",
    ["<!-- transcript: night rep -->\n```text\n```\n", "<!-- transcript: night -->\nText.\n"],
)
def test_a_marker_without_a_command_or_a_block_is_an_error(tmp_path, page):
    (tmp_path / "night.txt").write_text(SESSION)
    with pytest.raises(AssertionError):
        filled(page, tmp_path)


def test_a_guide_prints_each_incident():
    guides = "".join(page.read_text() for page in transcripts.pages() if page.name != "README.md")
    assert {block["name"] for block in transcripts.BLOCK.finditer(guides)} == set(INCIDENTS)
