"""Somebody adds a learner or a voter by hand, and the user may write it into the cluster file."""

import random
from types import SimpleNamespace

from lab.generators.simulate import company
from lab.generators.simulate.drawing import PICKS, Action, Sequence, draw_command
from lab.generators.simulate.variants import HOSTS, NEW, OLD, Variant
from lab.generators.simulate.world.api import EtcdApi

NAME, HOST = "standby", HOSTS[-2]
PLACES = ("/srv/standby", "/var/lib/etcd", company.DATA)
COMMANDS = ("apply", "repair", "repair", "restart", "upgrade", "edit option", "edit data")


def draw_learner(seed):
    """Draw one or two commands that meet such a learner, in a cluster without TLS."""
    chance = random.Random(f"learner {seed}")
    variant = Variant(
        origin=chance.choice(("built", "built", "adopted")),
        tls="off",
        members=chance.choice((1, 3)),
        release=chance.choice((OLD, NEW)),
    )
    actions = [draw_command(chance.choice(COMMANDS), chance) for _ in range(chance.randint(1, 2))]
    if chance.random() < 0.7:
        actions.insert(chance.randrange(len(actions)), Action("list learner"))
    added = Action("add learner", chance.randrange(PICKS))
    if chance.random() < 0.3:
        actions.insert(0, Action("promote learner"))
    return Sequence(variant, (added, *actions))


def add_by_hand(user, pick=0):
    world, place = user.world, PLACES[pick % len(PLACES)]
    user.say(f"somebody adds the learner {NAME} on {HOST}, with its data in {place}")
    url = f"http://{HOST}:2380"
    peers = [f"{each.name}={each.peer_urls[0]}" for each in world.leader.store.members.values()]
    request = SimpleNamespace(peer_urls=[url], is_learner=True)
    EtcdApi(world, world.leader, "root", {}).member_add(request)
    options = {
        "name": NAME,
        "data-dir": place,
        "initial-cluster": ",".join((*peers, f"{NAME}={url}")),
        "initial-cluster-state": "existing",
    }
    company.run_by_hand(world, HOST, world.leader.version, options)
    world.settle()


def promote_by_hand(user, pick=0):
    world = user.world
    user.say(f"somebody promotes {NAME}")
    for number, member in list(world.leader.store.members.items()):
        if member.name == NAME:
            EtcdApi(world, world.leader, "root", {}).member_promote(SimpleNamespace(id=number))
    world.settle()


def add_to_file(user, pick=0):
    if any(each["name"] == NAME for each in user.members):
        return
    user.say(f"adds {NAME} to the cluster file")
    with user.site.editing() as document:
        document["members"].append({"name": NAME, "host": HOST})


EVENTS = {
    "add learner": add_by_hand,
    "promote learner": promote_by_hand,
    "list learner": add_to_file,
}
