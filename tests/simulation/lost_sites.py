"""Takes away the hosts or the namespace, and the state. Only the backups stay."""

import shutil

from lab.generators.simulate import sharing
from lab.generators.simulate.world.machine import Machine

KINDS = ("StatefulSet", "Pod", "PersistentVolumeClaim", "Secret", "ConfigMap", "Service", "Lease")


def lose_site(user):
    world = user.world
    if world.kubernetes:
        for each in (x for kind in KINDS for x in list(world.kubernetes.objects.all(kind))):
            world.kubernetes.delete(each)
        for _ in range(3):
            world.pass_time(60)
    else:
        for address, machine in world.machines.items():
            world.power_off(machine)
            vars(machine).update(vars(Machine(address)))
    world.settle()
    world.promises.forget_destroyed(world.machines.values())
    user.site.lose_local_state()
    shutil.rmtree(sharing.store_of(user.site), ignore_errors=True)
