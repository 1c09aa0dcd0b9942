"""Advice that is not a command: an edit of the cluster file."""

import re

from tests.simulation import in_pods


def remove_members(user, document, names):
    if isinstance(document["members"], int):
        document["members"] = [{"name": name} for name in in_pods.member_names(document)]
    document["members"] = [each for each in document["members"] if each["name"] not in names]


def set_mode(user, document, names):
    document.setdefault("tls", {})["mode"] = names[0]


def set_release(user, document, names):
    document["etcd"]["version"] = names[0]
    if not user.site.variant.in_pods:
        document["etcd"]["source"] = {"directory": str(user.site.binaries(names[0]))}


def restore_host(user, document, names):
    hosts = {each.options["name"]: each.machine.address for each in user.world.processes}
    for member in document["members"]:
        if member["name"] == names[0] and names[0] in hosts:
            member["host"] = hosts[names[0]]


def set_data_path(user, document, names):
    document["hosts"]["paths"]["data"] = names[0]


def restore_signer(user, document, names):
    present = (user.site.state / f"authorities/{names[0]}.crt").read_bytes()
    for path in user.site.file.parent.glob("vault*.crt"):
        if path.read_bytes() == present:
            document["tls"]["signer"] = {"cert": path.name, "command": ["sign", path.stem]}


def watch_longer(user, document, names):
    seconds = int(document["etcd"].get(names[0], "15s").removesuffix("s"))
    document["etcd"][names[0]] = f"{seconds + 1}s"


EDITS = {
    r"raise etcd\.(watch-after-change) to try the change again": watch_longer,
    r"Nothing can sign for (\S+)\.\n.*\n +Set tls.signer back": restore_signer,
    r"one after the other. Set paths.data back to (\S+), and run": set_data_path,
    r"Choose another host for (\S+), or leave it out of the cluster file": remove_members,
    r"take the other change back: .*tls\.mode to (\w+)": set_mode,
    r"take the other change back: .*etcd\.version to ([\d.]*\d)": set_release,
    r"restore its old host in the cluster file, then run:\s+etcdpilot member replace (\S+)": restore_host,
    r"^ +(.+) did not join the cluster yet, and can also be removed from the cluster file": remove_members,
}


def edit_as_advised(user, results):
    """Makes the first edit that one of these outputs asks for. False if none changes the file."""
    for result in reversed(results):
        for pattern, change in EDITS.items():
            if advised := re.search(pattern, result.text, re.M):
                document = user.site.read()
                change(user, document, advised[1].split(", "))
                if document != user.site.read():
                    user.say(f"edits the cluster file: {advised[0].strip().splitlines()[0]}")
                    user.site.write(document)
                    return True
    return False
