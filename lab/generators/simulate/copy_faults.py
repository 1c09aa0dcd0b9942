"""What makes copies of the data disagree, or puts the cluster file ahead of the cluster."""

from copy import replace

from lab.generators.simulate.site import AUTH
from lab.generators.simulate.terminal import CLUSTER
from lab.generators.simulate.variants import NEW, RELEASES
from lab.generators.simulate.world import raft
from lab.generators.simulate.world.store import User

FAULTS = (
    *("image", "roll back", "start", "write", "compact", "forget log", "hide", "user by hand"),
    *("only roles", "only deletes"),
)
DRAFTS = tuple(f"draft {x}" for x in ("release", "option", "auth", "users", "retention"))
ALL_DRAFTS = (*DRAFTS, "draft option", "draft tls", "draft members")
OTHER_WRITES = 60  # then clients put keys again
CATCH_UP_ENTRIES = 100  # that a member keeps in memory after a snapshot; etcd keeps 5,000


def happen(user, name, pick):
    world, member = user.world, user.members[pick % len(user.members)]
    machine, who = world.machines[member["host"]], f"{member['name']} ({member['host']})"
    leaders = [each for each in world.leaders if not each.store.is_full]
    match name:
        case "image":
            user.say("all disks are saved as images")
            user.images = {
                each: {path: replace(data) for path, data in each.data.items() if data}
                for each in world.machines.values()
            }
        case "roll back" if machine in user.images:
            world.pass_time(60)  # in which a pod that was scaled down ends
            if not any(each.process for each in machine.services.values()):
                user.say(f"{who} has the data of its older disk image")
                roll_back(world, machine, user.images[machine])
        case "start" if machine.is_on:
            user.say(f"{who} is started by hand")
            start(world, machine, member["name"])
        case "write":
            user.say(f"clients write to each of {len(leaders)} clusters")
            for leader in leaders:
                for _ in range(2 + pick // 3):
                    world.write(leader, b"/orders/%d" % world.promises.writes)
        case "only roles":
            user.say("clients only add roles, which makes no revision")
            world.next_writes = [("role", f"team-{x}") for x in range(OTHER_WRITES)]
        case "only deletes" if world.leader:
            user.say("clients fill a queue, and then only delete from it")
            keys = [b"/queue/%d" % number for number in range(OTHER_WRITES)]
            for key in keys:
                world.write(world.leader, key)
            world.next_writes = [("delete", key) for key in keys]
        case "compact":
            user.say("a client compacts the history")
            for leader in leaders:
                raft.replicate(leader, leader.store.compact(leader.store.revision))
        case "forget log":
            user.say(f"the members forget their old log{' and WAL files' * (pick % 2)}")
            for leader in leaders:
                forget_log(leader, purges=bool(pick % 2))
        case "hide":
            user.say(f"only the other hosts can still reach {who}")
            machine.is_hidden = True
        case "user by hand" if world.leader and world.leader.store.has_auth:
            user.say("adds the user billing with etcdctl")
            store, billing = world.leader.store, User("example", frozenset({"orders"}))
            raft.replicate(world.leader, store.next(users=store.users | {"billing": billing}))
    world.settle()


def roll_back(world, machine, image):
    """The promises follow one history. The ledger still knows the later writes."""
    for path, data in image.items():
        machine.data[path] = replace(data)
        world.promises.acknowledged &= data.store.writes


def start(world, machine, member):
    if not world.kubernetes:
        world.start(machine.service("etcd"))
    elif found := world.kubernetes.objects.get("StatefulSet", f"{CLUSTER}-{member}"):
        world.kubernetes.objects.replace(found | {"spec": found["spec"] | {"replicas": 1}})
        world.settle()
        world.pass_time(10)


def forget_log(leader, *, purges):
    """So many entries follow that a member which is down now will get a snapshot."""
    forgotten = leader.store.index + CATCH_UP_ENTRIES
    store = leader.store
    while store.index < forgotten + CATCH_UP_ENTRIES:
        store = store.next()
    raft.replicate(leader, store)
    for process in (leader, *leader.peers):
        if process.leader is leader:
            process.data.snapshot_index = forgotten
            process.data.first_index = forgotten if purges else process.data.first_index


def draft(user, subject, pick):
    """Edit the cluster file, and apply nothing."""
    site = user.site
    with site.editing() as document:
        etcd, auth = document["etcd"], document.get("auth")
        match subject:
            case "release":
                is_new = etcd["version"] >= NEW  # downgrades to another line are not simulated
                etcd["version"] = RELEASES[(2 if is_new else 1) + pick % 2]
                if "source" in etcd:
                    etcd["source"] = {"directory": str(site.binaries(etcd["version"]))}
            case "option":
                option = (("max-txn-ops", 200 + pick), ("auto-compaction-retention", "1m"))
                etcd.setdefault("options", {}).update([option[pick % 2]])
            case "users" if auth:
                shop = {"name": "shop", "roles": ["orders"], "login": "password"}
                auth["users"] = [*AUTH["users"], shop] if pick % 2 else []
            case "auth" | "users":
                document["auth"] = AUTH | {"enabled": not (auth and auth.get("enabled", True))}
            case "retention":
                document["backup"]["keep"] = {"last": 1}
    user.say(f"changes the {subject} in the cluster file, and does not apply it")
