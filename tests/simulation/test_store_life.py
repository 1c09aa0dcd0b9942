"""A sample of the random lives of two backup stores. `lab/bin/stores` runs more."""

import ast
from collections import Counter
from pathlib import Path

import pytest

from lab.generators.stores import model, reasons, retention, rules
from lab.generators.stores.events import EVENTS, live
from lab.generators.stores.sequence import WEIGHTS, draw
from lab.generators.stores.simulated import simulated_hosts
from lab.support.extent import only_long

SAMPLE = (12, 325, 813, 1471, 1722, 2032)  # together they have every kind of event
PROMISES = (
    "what verify calls sound restores exactly",
    "restore gives exactly the keys",
    "the newest sound backup stays",
    "a backup that is due stays",
    "latest passes over no newer data",
    "the last copy of a CA key stays",
    "another cluster's files are not touched",
    "a client connects with its old certificate",
)


@pytest.fixture
def hosts():
    with simulated_hosts() as opened:
        yield opened


def test_a_random_life_agrees_with_the_model(hosts):
    life = live(hosts, draw(SAMPLE[0]))
    assert not life.broken_rule, life.story


def test_every_event_can_be_drawn_and_is_in_the_sample():
    assert EVENTS.keys() == WEIGHTS.keys()
    assert {event.name for seed in SAMPLE for event in draw(seed).events} == WEIGHTS.keys()


@only_long
@pytest.mark.timeout(2400)
def test_random_lives_have_every_event_and_check_every_promise(hosts):
    counts = Counter()
    for seed in SAMPLE:
        life = live(hosts, draw(seed))
        assert not life.broken_rule, life.story
        counts += life.counts
    assert [name for name in WEIGHTS if not counts["event", name]] == []
    assert [rule for rule in PROMISES if not counts["check", rule]] == []


@pytest.mark.parametrize("module", [model, reasons, retention, rules], ids=lambda x: x.__name__)
def test_the_model_imports_nothing_of_etcdpilot(module):
    nodes = ast.walk(ast.parse(Path(module.__file__).read_text()))
    imports = [ast.unparse(x) for x in nodes if isinstance(x, ast.Import | ast.ImportFrom)]
    assert not [each for each in imports if "etcdpilot" in each]
