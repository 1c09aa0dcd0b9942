"""Advice that is not a command: an edit of the cluster file."""

import json

from etcdpilot.state.directory import StateFolder
from lab.generators.simulate import in_pods, unapplied
from lab.generators.simulate.documents import code_of, facts_of


def make_edits(user, document, edits):
    """Apply the `edits` of the JSON, without the editor of the product."""
    for edit in edits:
        if edit["member"]:
            edit_member(document, edit)
            continue
        *sections, key = edit["key"].split(".")
        section = document
        for name in sections:
            section = section.setdefault(name, {})
        section[key] = edit["value"]
        if edit["value"] is None:
            del section[key]
        if edit["key"] == "etcd.version" and not user.site.variant.in_pods:
            section["source"] = {"directory": str(user.site.binaries(edit["value"]))}


def edit_member(document, edit):
    if isinstance(document["members"], int):
        document["members"] = [{"name": name} for name in in_pods.member_names(document)]
    for member in [each for each in document["members"] if each["name"] == edit["member"]]:
        if edit["key"] == "host":  # also in its URLs
            member |= json.loads(json.dumps(member).replace(member["host"], edit["value"]))
        elif edit["key"]:
            member[edit["key"]] = edit["value"]
        else:
            document["members"].remove(member)


def restore_signer(user, document, ca):
    present = StateFolder(user.site.state).store.read(f"authorities/{ca}.crt")
    for path in user.site.file.parent.glob("vault*.crt"):
        if path.read_bytes() == present:
            document["tls"]["signer"] = {"cert": path.name, "command": ["sign", path.stem]}


def watch_longer(user, document, key):
    seconds = int(document["etcd"].get(key, "15s").removesuffix("s"))
    document["etcd"][key] = f"{seconds + 1}s"


def advised_edits(problem):
    """List the edits of a problem, and two for which only the user knows the value."""
    code = code_of(problem)
    facts = facts_of(problem)
    edits = (
        (watch_longer, code == "I29" and "watch-after-change"),
        (restore_signer, facts.get("setting") == "tls.signer" and facts["ca"]),
        (make_edits, [x for x in problem.get("edits", ()) if x["kind"] == "cluster-file"]),
    )
    return [(edit, argument) for edit, argument in edits if argument]


def edit_as_advised(user, results):
    """Makes the first edit that one of these outputs asks for. False if none changes the file."""
    documents = [each.documents for each in reversed(results)]
    problems = [each for shown in documents for each in shown.problems]
    problems += [each for shown in documents for each in shown.steps if facts_of(each)]
    return any(edit_for(user, each) for each in problems)


def edit_for(user, problem):
    for edit, argument in advised_edits(problem):
        document = user.site.read()
        edit(user, document, argument)
        if document != user.site.read():
            user.say(f"edits the cluster file: {edit.__name__} {argument}")
            before = unapplied.wishes_of(user.site)
            user.site.write(document)
            user.intended |= dict(unapplied.wishes_of(user.site).items() - before.items())
            return True
    return False
