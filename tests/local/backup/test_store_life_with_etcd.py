"""One of the random lives of two backup stores. `lab/bin/stores --etcd` runs more."""

import pytest

from lab.generators.stores.events import live
from lab.generators.stores.real import real_hosts
from lab.generators.stores.sequence import Event, Sequence
from lab.support.etcd_versions import every_line

pytestmark = [pytest.mark.local, pytest.mark.timeout(600)]


@pytest.mark.skipif(not every_line(), reason="no etcd binary; install the extra `local`")
def test_a_random_life_agrees_with_the_model():
    names = ("save", "lose_site", "save", "damage", "wrong_clock", "prune", "audit")
    events = tuple(Event(name, seed) for seed, name in enumerate(names))
    with real_hosts() as hosts:
        life = live(hosts, Sequence(1, events, is_encrypted=True))
    assert not life.broken_rule, life.story
    assert life.counts["check", "a client connects with its old certificate"]
