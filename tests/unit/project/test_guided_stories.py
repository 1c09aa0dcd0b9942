"""The slow tests that follow the guides find their pages, sections, commands and examples."""

from __future__ import annotations

import ast
import re
from collections.abc import Iterator

import pytest

from lab.support.paths import ROOT
from tests.local.outages import OUTAGES
from tests.support.command_blocks import (
    CONTRIBUTORS_PAGES,
    DOCS,
    PAGES_ON_HOSTS,
    PAGES_WITHOUT_HOSTS,
    TEAM_SECTIONS,
    blocks_in,
    blocks_of,
    sections_of,
)
from tests.support.guides import Guide

# Each story, and the page that it reads where a call names none.
STORIES = {
    "hosts/test_story_of_own_hosts.py": None,
    "hosts/test_story_of_five_years.py": "../README",
    "hosts/test_story_of_foreign_units.py": "deploy/existing-clusters",
    "hosts/test_story_of_compose.py": "deploy/containers",
    "hosts/test_story_of_k3s.py": "deploy/k3s",
    "hosts/test_story_of_patroni.py": "use/patroni",
    "hosts/test_unattended_life.py": None,
    "kubernetes/test_story_of_kubeadm.py": "deploy/kubeadm",
    "kubernetes/pods/test_story_of_a_chart.py": "deploy/helm-charts",
    "kubernetes/pods/guided_cluster.py": "deploy/operator",
    "kubernetes/pods/test_operator_chart.py": "deploy/operator",
    "kubernetes/pods/test_operator_guide.py": "deploy/operator",
    "kubernetes/pods/test_story_of_operator.py": "deploy/operator",
}
READERS = {"follow", "option", "command", "arguments", "type", "printed", "example", "repair"}
PAGE = re.compile(r"(start|recover|deploy|operate|secure|use|reference)/[a-z-]+")


def texts_among(nodes: list[ast.expr]) -> list[str]:
    return [x.value for x in nodes if isinstance(x, ast.Constant) and isinstance(x.value, str)]


def lookups_in(story: str) -> Iterator[tuple[str, str, list[str]]]:
    """Yield the page, the function and its texts for each call that reads a guide, and for each
    pair such as `("recover/repair", "etcdpilot repair")`."""
    for node in ast.walk(ast.parse((ROOT / "tests" / story).read_text())):
        if isinstance(node, ast.Call) and not any(isinstance(x, ast.Starred) for x in node.args):
            function = getattr(node.func, "attr", None) or getattr(node.func, "id", "")
            receiver = getattr(node.func, "value", None)
            texts = texts_among([*getattr(receiver, "args", ()), *node.args])
        elif isinstance(node, ast.Tuple) and any(map(PAGE.fullmatch, texts_among(node.elts))):
            function, texts = "command", texts_among(node.elts)
        else:
            continue
        page = next(filter(PAGE.fullmatch, texts), STORIES[story])
        texts = [text for text in texts if text != page]
        if function in READERS and page and texts:
            yield page, function, texts


@pytest.mark.parametrize("story", STORIES)
def test_a_story_finds_its_commands_and_examples(story: str) -> None:
    lookups = list(lookups_in(story))
    assert lookups
    for page, function, texts in lookups:
        is_command = texts[0].startswith("etcdpilot ")
        if function in ("example", "printed") and not is_command:
            Guide(page).example(*texts)
        else:
            Guide(page).command(texts[0])


def test_every_test_that_reads_a_guide_is_among_the_stories() -> None:
    tests = ROOT / "tests"
    files = [*tests.glob("hosts/**/test_*.py"), *tests.glob("kubernetes/**/*.py")]
    readers = [x for x in files if re.search(r"\bGuide\(|\.guide\(|reader\.follow", x.read_text())]
    assert readers and {str(path.relative_to(tests)) for path in readers} <= set(STORIES)


def sections_with_commands(name: str) -> set[str]:
    return {title for title, text in sections_of(DOCS / f"{name}.md").items() if blocks_in(text)}


def test_the_sections_that_are_typed_have_commands() -> None:
    assert set(TEAM_SECTIONS) < sections_with_commands("deploy/state")
    typed = {title for outage in OUTAGES for title in outage.sections}
    assert typed == sections_with_commands("recover/outage")


def test_no_page_with_commands_is_left_out() -> None:
    """The last three pages have tests of their own."""
    files = [*DOCS.rglob("*.md"), *CONTRIBUTORS_PAGES]
    pages = {f"{x.parent.name}/{x.stem}" for x in files if any(blocks_of(x))}
    typed = {*PAGES_ON_HOSTS, *PAGES_WITHOUT_HOSTS}
    assert pages == {*typed, "recover/outage", "start/installation", "start/tutorial"}
