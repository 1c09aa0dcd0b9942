"""What each drawn action means in the present state: a command line, an edit, or a fault."""

import math
import shlex
from contextlib import contextmanager

from etcdpilot.libs.envelope.age_keys import public_key_of
from etcdpilot.state.directory import StateFolder
from lab.generators.simulate import copy_faults, disasters, in_pods, learners, revoking, sharing
from lab.generators.simulate.commands import FROM_BACKUP, REBUILD
from lab.generators.simulate.declared_hosts import still_declared
from lab.generators.simulate.drawing import DAYS, FAULTS
from lab.generators.simulate.endings import lost_hosts
from lab.generators.simulate.site import AUTH, NAMES
from lab.generators.simulate.variants import RELEASES
from lab.generators.simulate.world.probes import FailedProbe

DAY = 86400
GARBAGE = 600 << 20
FULL = 2 << 30


def one_of(choices, pick):
    return choices[pick % len(choices)]


def prepare(user, action):
    """Carry out a fault or an edit. Returns the command to type, or None."""
    if action.name in (*FAULTS, *in_pods.FAULTS):
        fault(user, action.name, action.pick)
        return None
    if action.name in copy_faults.FAULTS:
        copy_faults.happen(user, action.name, action.pick)
        return None
    if action.name in copy_faults.DRAFTS:
        copy_faults.draft(user, action.name.split()[1], action.pick)
        return None
    if action.name in copy_faults.ALL_DRAFTS:
        if edit(user, action.name.split()[1], action.pick):
            user.say("does not apply that")
        return None
    if action.name in learners.EVENTS:
        learners.EVENTS[action.name](user, action.pick)
        return None
    if action.name == "disaster":
        return disasters.strike(user, action.pick)
    if action.name == "encrypt":
        return encrypt(user, action.pick)
    if action.name in sharing.EVENTS:
        sharing.happen(user, action.name, action.pick)
        return None
    if action.name in (REBUILD, FROM_BACKUP):
        return rebuild_in_place(user, from_backup=action.name == FROM_BACKUP)
    if action.name.startswith("edit "):
        return edit(user, action.name.split()[1], action.pick) and "apply"
    arguments = arguments_of(user, action.name, action.pick)
    return None if arguments is None else f"{action.name} {arguments}"


def rebuild_in_place(user, *, from_backup):
    """Return the command with all answers, as a user types it who has no cluster file."""
    command = "repair --yes --rebuild" + "".join(f" --lost {x['name']}" for x in lost_hosts(user))
    if not from_backup:
        return command
    if not user.site.last_backup:
        user.type(f"backup save {arguments_of(user, 'backup save', 0)}")
    return (
        user.site.last_backup and f"{command} --accept-data-loss --backup {user.site.last_backup}"
    )


def new_name(user):
    taken = {each["name"] for each in user.members}
    return next(name for name in NAMES if name not in taken)


def arguments_of(user, command, pick):
    """None if the command makes no sense now."""
    site, members, spare = user.site, user.members, user.spare_hosts()
    name, option = one_of(members, pick)["name"], pick // 15  # the latter is 0 to 3
    is_external = site.variant.origin == "external"
    match command:
        case _ if command in sharing.COMMANDS:
            return sharing.arguments_of(user, command, pick)
        case "member add" if site.variant.in_pods:
            return new_name(user)
        case "member replace" if site.variant.in_pods:
            return name
        case "member add":
            return f"{new_name(user)} {spare[0]}"
        case "member remove" | "member move-leader" | "member stop" | "member start":
            return name
        case "member replace":
            return f"{name} {spare[0]}" if option % 2 else name
        case "member update":
            return f"{name} {spare[0] if option == 3 else one_of(members, pick)['host']}"
        case "migrate":
            staying = [each["host"] for each in members[:option]]
            return " ".join(f"--to {host}" for host in (*staying, *spare)[:3])
        case "restart":
            return f"--member {name}" if option == 3 else ""
        case "upgrade":
            return upgrade_to(user, pick)
        case "defrag":
            return "--all" if option % 2 else ""
        case "backup save":
            return f"{user.world.number()}.db" if is_external else ""
        case "backup collect":
            if option:
                user.type("backup schedule daily --on-members")
            user.world.run_timers()
        case "backup prune":
            return "--keep-last 1"
        case "backup schedule":
            return "--on-members --remove" if option == 3 else "daily --on-members"
        case "restore":
            is_recorded = option and any(site.home.glob("backups/*.stream"))
            return ("--at latest", "--at 20s")[option == 3] if is_recorded else "latest"
        case "recover quorum" | "recover data":
            names = {each["name"] for each in lost_hosts(user)} - still_declared(user)
            return " ".join(f"--lost {each}" for each in sorted(names))
        case "pki rotate-ca":
            if site.variant.tls == "signer" and not sharing.rotation(StateFolder(site.state)):
                user.say("writes another outside signer into the cluster file")
                with site.editing() as document:
                    document["tls"]["signer"] = site.new_signer(f"vault-{user.world.number()}")
            return "--until trusted" if option == 3 else ""
        case "pki rescue":
            return "--new-ca" if option % 2 else ""
        case "pki revoke":
            return revoking.arguments_of(user, name, option)
        case "pki request":
            return ("", name, name, "operator")[option]
        case "pki import":
            if option:
                user.type(f"pki request {name}")
            return shlex.join(site.signed_files)
        case "pki client":  # nobody uses or delivers it, so it must outlast the sequence
            return f"web --days 3000 --out {site.home}/client-{user.world.number()}"
        case "upkeep run" if option % 2:  # a host is replaced in the third run without it
            for _ in range(2):
                user.type("upkeep run --only repair")
                fault(user, "wait", 0)
        case "state export":
            user.export = site.home / f"{user.world.number()}.state"
            return str(user.export)
        case "state import":
            if user.export is None or not user.export.exists():
                user.type(f"state export {arguments_of(user, 'state export', 0)}")
            return str(user.export) if user.export.exists() and lose_state(user) else None
        case "state take-over":
            if option:
                user.type("backup save")
            return lose_state(user) and f"--decrypt-with {site.home}/recovery.key"
    return ""


def upgrade_to(user, pick):
    """Downgrades to another line are not simulated."""
    machines = user.world.machines.values()
    line = max(
        (data.store.line for each in machines for data in each.data.values() if data),
        default=(3, 6),
    )
    release = one_of(RELEASES[2:] if line >= (3, 6) else RELEASES, pick)
    if user.site.variant.in_pods:
        return release
    return f"{release} --etcd-dir {user.site.binaries(release)}"


def lose_state(user):
    user.say("goes on with the same cluster file on another machine, without the state directory")
    user.notes.add("state lost")
    user.site.lose_local_state()
    if user.site.variant.in_pods:
        in_pods.lose_state(user)
    return True


def edit(user, subject, pick):
    """Returns True, or None if the cluster has no such thing."""
    site = user.site
    with site.editing() as document:
        members = document["members"]
        match subject:
            case "option":
                document["etcd"].setdefault("options", {})["max-txn-ops"] = 200 + pick
                what = f"sets max-txn-ops to {200 + pick}"
            case "tls" if not site.variant.has_outside_ca and site.variant.origin == "built":
                tls = document.setdefault("tls", {})
                tls["mode"] = "mutual" if tls.get("mode") == "off" else "off"
                what = f"sets tls.mode to {tls['mode']}"
            case "auth":
                auth = document.get("auth", {"enabled": False})
                document["auth"] = AUTH | {"enabled": not auth.get("enabled", True)}
                what = f"sets auth.enabled to {document['auth']['enabled']}"
            case "password" if (
                path := site.state / "passwords" / one_of(("root", "web"), pick)
            ).exists():
                path.write_text(f"changed-by-hand-{pick}\n")
                what = f"writes a new password into passwords/{path.name}"
            case "members" if isinstance(members, int):
                document["members"] = one_of(
                    [each for each in range(1, 6) if each != members], pick
                )
                what = f"sets members to {document['members']}"
            case "size" if site.variant.in_pods:
                size = f"{8 + len(user.results)}Gi"
                document["hosts"]["kubernetes"]["storage"] = {"size": size}
                what = f"sets storage.size to {size}"
            case "members" if pick % 2 and len(members) > 1:
                what = f"deletes {members.pop(pick % len(members))['name']} from the cluster file"
            case "members" if site.variant.in_pods:
                members.append({"name": new_name(user)})
                what = f"adds {members[-1]['name']} to the cluster file"
            case "members":
                members.append({"name": new_name(user), "host": user.spare_hosts()[0]})
                what = f"adds {members[-1]['name']} on {members[-1]['host']} to the cluster file"
            case "data":
                path = f"/srv/etcd{pick % 2}"
                document.setdefault("hosts", {}).setdefault("paths", {})["data"] = path
                what = f"sets hosts.paths.data to {path}"
            case "certificates" if "given" in document.get("tls", {}):
                site.issue_certificates()
                what = "replaces the given certificates"
            case _:
                return None
    user.say(what)
    return True


def encrypt(user, pick):
    """As the manual says. The second time, the user drops the key in the state directory."""
    site, key = user.site, user.site.home / "recovery.key"
    with site.editing() as document:
        backup = document["backup"]
        if "encrypt-to" in backup:
            backup["local-key"] = False
        backup["encrypt-to"] = [public_key_of(key.read_text())]
        if pick % 2:
            backup["copy"] = f"file://{site.home}/copies"
    site.export_key(key)
    user.say(f"sets backup to {backup}")
    signers = backup.get("signed-by", [])
    for saved in user.type("backup save").documents.results:
        signature = saved["manifest"].get("signature")
        if signature and signature["key"] not in signers:
            with site.editing() as document:
                document["backup"]["signed-by"] = [*signers, signature["key"]]


def fault(user, name, pick):
    world, member = user.world, one_of(user.members, pick)
    machine, who = world.machines[member["host"]], f"{member['name']} ({member['host']})"
    if name == "forget":
        user.notes.add("password lost")
    match name:
        case _ if world.kubernetes and in_pods.fault(user, name, member["name"]):
            world.settle()
            world.promises.forget_destroyed(world.machines.values())
        case "stop" | "wipe":
            user.say(f"{who} {'is stopped' if name == 'stop' else 'loses its data'}")
            for service in machine.services.values():
                world.stop(service)
                # A unit without a guard would start an empty member, which is not our doing.
                service.is_enabled &= (
                    name == "stop"
                    or machine.is_foreign
                    or machine.unit("etcd") is None
                    or bool(machine.unit("etcd").guard)
                )
            if name == "wipe":
                machine.data = {path: data for path, data in machine.data.items() if "." in path}
                machine.staged, machine.blocked = {}, set()
                world.promises.forget_destroyed(world.machines.values())
        case "damage" if not user.site.variant.is_only_api:  # only its owner can repair that
            user.say(f"{who} crashes with a damaged database")
            for service in machine.services.values():
                world.end_process(service)
            for path, data in machine.data.items():
                if data and "." not in path:
                    data.is_damaged = True
        case "lose":
            user.say(f"the host of {who} is lost")
            world.power_off(machine)
        case "reboot" if machine.is_on:
            user.say(f"the host of {who} reboots")
            world.power_off(machine)
            world.settle()
            world.boot(machine)
        case "return":
            bring_back(
                user, [each for each in world.machines.values() if not each.is_on][: 1 + pick % 3]
            )
        case "forget":
            user.say("loses the password of root")
            for file in user.site.state.glob("passwords/root*"):
                file.unlink()
        case "grow" if world.leader:
            user.say("the databases have much free space")
            for process in (world.leader, *world.leader.peers):
                process.data.size += GARBAGE
        case "fill" if world.leader:
            user.say("the database is full of old revisions")
            world.leader.data.store = world.leader.store.next(old_bytes=FULL, is_full=True)
        case "wait":
            days = one_of(DAYS, pick)
            user.say(f"{days} days pass")
            world.pass_time(days * DAY)
    world.settle()


@contextmanager
def failing(user, probe, pick):
    """Let a probe fail while the block runs: at one member or at all, a few times or always."""
    member = one_of(user.members, pick)
    address = "" if pick // 15 == 3 else member["host"]
    times = one_of((1, 3, math.inf, math.inf), pick // 5)
    user.say(f"{probe} fails at {member['name'] if address else 'all members'}, {times} times")
    user.world.failed_probe = FailedProbe(probe, address, times)
    try:
        yield
    finally:
        user.world.failed_probe = None
        user.say("the probe works again")


def fault_meanwhile(user, name, step, pick):
    user.say(f"after step {step} of this command:")
    fault(user, name, pick)


def bring_back(user, machines):
    for machine in machines:
        user.say(f"{machine.address} returns, with the data that it had")
        user.world.boot(machine)
        if is_past_the_last_look(user):
            user.world.promises.old_data.pop(machine, None)


def is_past_the_last_look(user):
    """The only time at which a recovery may drop the writes of a host that returns: the restored
    data is in place, and it has recorded that the new members may have started. A rebuild in place
    looks for the last time just before it blocks the first member."""
    if user.site.variant.is_over_ssh:
        machines = user.world.machines.values()
        has_swapped = any("moved" in staged for each in machines for staged in each.staged.values())
        return has_swapped or any(each.blocked and each.staged for each in machines)
    return sharing.starting(StateFolder(user.site.state)) is not None


def end_faults(user, *, hosts_return):
    """The user also does what etcdpilot cannot: renew given certificates, and start the members
    of an external cluster."""
    world, variant = user.world, user.site.variant
    sharing.end_faults(user)
    for machine in world.machines.values():
        machine.is_hidden = False
    if hosts_return:
        bring_back(user, [each for each in world.machines.values() if not each.is_on])
    if variant.tls == "given" and world.seconds > 300 * DAY:
        user.say("replaces the given certificates")
        user.site.issue_certificates()
    if variant.is_only_api:
        for machine in world.machines.values():
            if machine.is_on and any(machine.data.values()):
                world.start(machine.service("etcd"))
    world.pass_time(400 if variant.in_pods else 60)  # until Kubernetes gives a lost node up
    world.settle()
    user.say("nothing fails any more")
