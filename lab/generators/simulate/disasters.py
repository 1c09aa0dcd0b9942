"""Disasters that hit all members at once, although none loses its data."""

import re

OLD_RELEASE = "3.4.23"


def stop_all(user):
    machines = [user.world.machines[each["host"]] for each in user.members]
    for machine in machines:
        user.world.stop(machine.service("etcd"))
    user.world.settle()
    return machines


def start_all(user, machines):
    for machine in machines:
        user.world.start(machine.service("etcd"))
    user.world.settle()


def renumber(user):
    """The user writes the new addresses into the cluster file, and into units of their own."""
    world, machines = user.world, stop_all(user)
    moves = dict(zip((each.address for each in machines), user.spare_hosts(), strict=False))
    user.say(f"the machines get new addresses: {moves}")

    def moved(text):
        for old, new in moves.items():
            text = re.sub(rf"{re.escape(old)}\b", new, text)
        return text

    for old, new in moves.items():
        world.machines[old], world.machines[new] = world.machines[new], world.machines[old]
        world.machines[old].address, world.machines[new].address = old, new
    for machine in machines:
        for path, file in machine.files.items():
            if path.endswith("/etcd.service"):
                machine.files[path] = file._replace(content=moved(file.content.decode()).encode())
    user.site.file.write_text(moved(user.site.file.read_text()))
    start_all(user, machines)


def downgrade(user):
    user.say(f"somebody copies etcd {OLD_RELEASE} over the binaries")
    machines = stop_all(user)
    for machine in machines:
        machine.releases = dict.fromkeys(machine.releases, OLD_RELEASE)
    start_all(user, machines)


def separate(user):
    """Each member goes on alone, as after --force-new-cluster, and gets a key with its name."""
    user.say("each member becomes a cluster of its own")
    machines = stop_all(user)
    for member, machine in zip(user.members, machines, strict=True):
        (data,) = filter(None, machine.data.values())
        alone = {data.member_id: data.store.members[data.member_id]}
        data.store = data.store.next(members=alone).put(member["name"].encode(), b"")
    start_all(user, machines)


def strike(user, pick):
    """Separate clusters are not drawn: the promises know only one history."""
    variant = user.site.variant
    if variant.origin == "external" or variant.in_pods:
        return
    can_move = 1 < len(user.members) <= len(user.spare_hosts()) and not variant.has_outside_ca
    (renumber if can_move and pick % 2 else downgrade)(user)
