"""A sample of the random lives of two backup stores. `lab/stores` runs more."""

import ast
from collections import Counter
from pathlib import Path

import pytest

from tests.store_life import model, rules
from tests.store_life.events import live
from tests.store_life.sequence import WEIGHTS, draw
from tests.store_life.simulated import simulated_hosts

# In 375, only its SHA-256 shows that the backup which would displace all others is damaged.
SAMPLE = (375, 110, *range(1, 8), *range(9, 13))
PROMISES = (
    "what verify calls sound restores exactly",
    "restore gives exactly the keys",
    "the newest sound backup stays",
    "the last copy of a CA key stays",
    "another cluster's files are not touched",
    "a client connects with its old certificate",
)


@pytest.fixture
def hosts():
    with simulated_hosts() as opened:
        yield opened


@pytest.mark.timeout(600)
def test_random_lives_agree_with_the_model(hosts):
    counts = Counter()
    for seed in SAMPLE:
        life = live(hosts, draw(seed))
        assert not life.broken_rule, life.story
        counts += life.counts
    assert [name for name in WEIGHTS if not counts["event", name]] == []
    assert [rule for rule in PROMISES if not counts["check", rule]] == []


@pytest.mark.parametrize("module", [model, rules], ids=["model", "rules"])
def test_the_model_imports_nothing_of_etcdpilot(module):
    nodes = ast.walk(ast.parse(Path(module.__file__).read_text()))
    imports = [ast.unparse(x) for x in nodes if isinstance(x, ast.Import | ast.ImportFrom)]
    assert imports and not [each for each in imports if "etcdpilot" in each]
