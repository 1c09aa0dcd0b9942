"""Advice that is not a command: an edit of the cluster file."""

from etcdpilot.state.directory import StateFolder
from tests.simulation import in_pods
from tests.simulation.documents import code_of, facts_of


def remove_members(user, document, names):
    if isinstance(document["members"], int):
        document["members"] = [{"name": name} for name in in_pods.member_names(document)]
    document["members"] = [each for each in document["members"] if each["name"] not in names]


def set_mode(user, document, mode):
    document.setdefault("tls", {})["mode"] = mode


def set_release(user, document, release):
    document["etcd"]["version"] = release
    if not user.site.variant.in_pods:
        document["etcd"]["source"] = {"directory": str(user.site.binaries(release))}


def restore_host(user, document, names):
    hosts = {each.options["name"]: each.machine.address for each in user.world.processes}
    for member in document["members"]:
        if member["name"] in names and member["name"] in hosts:
            member["host"] = hosts[member["name"]]


def set_data_path(user, document, path):
    document["hosts"]["paths"]["data"] = path


def restore_signer(user, document, ca):
    present = StateFolder(user.site.state).store.read(f"authorities/{ca}.crt")
    for path in user.site.file.parent.glob("vault*.crt"):
        if path.read_bytes() == present:
            document["tls"]["signer"] = {"cert": path.name, "command": ["sign", path.stem]}


def watch_longer(user, document, key):
    seconds = int(document["etcd"].get(key, "15s").removesuffix("s"))
    document["etcd"][key] = f"{seconds + 1}s"


def advised_edits(problem):
    """List the edits that the code and the facts of a problem call for, each with its argument."""
    code = code_of(problem)
    facts = facts_of(problem)
    present = facts.get("present", {})
    edits = (
        (watch_longer, code == "I29" and "watch-after-change"),
        (restore_signer, facts.get("setting") == "tls.signer" and facts["ca"]),
        (set_data_path, code == "I4" and present.get("paths.data")),
        (remove_members, facts.get("not_joined")),
        (set_mode, present.get("tls.mode")),
        (set_release, present.get("etcd.version")),
        (restore_host, facts.get("on_another_host")),
    )
    return [(edit, argument) for edit, argument in edits if argument]


def edit_as_advised(user, results):
    """Makes the first edit that one of these outputs asks for. False if none changes the file."""
    problems = (each for result in reversed(results) for each in result.documents.problems)
    for problem in problems:
        for edit, argument in advised_edits(problem):
            document = user.site.read()
            edit(user, document, argument)
            if document != user.site.read():
                user.say(f"edits the cluster file: {edit.__name__} {argument}")
                user.site.write(document)
                return True
    return False
