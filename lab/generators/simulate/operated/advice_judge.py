"""Judges what a person with only kubectl reads: problems, the next step, events and backups."""

import json
import re

REPAIRING = re.compile(
    r"etcdpilot\.invalid/(?:request|approve)=[^#'\n]+"
    r"|etcdpilot (?:repair|recover|restore|restart|member replace)\b.*"
)
OF_AN_OUTAGE = re.compile(r"no quorum|is down|data is missing|NOSPACE|not healthy", re.I)


def in_outage(status):
    """Yield objections to the status of a cluster that needs a repair."""
    step = status.get("nextStep", "")
    if not step:
        yield "An outage has no next step."
    for problem in status.get("problems", ()):
        others = set(REPAIRING.findall(problem.get("remedy", ""))) - set(REPAIRING.findall(step))
        if others and problem["key"] != "RequestFailed":  # that corrects the person's own request
            yield "One outage has more than one next step."
    plan = status.get("approval", {})
    for digest in re.findall(r"approve=(\w+)", step):
        if (plan.get("digest"), plan.get("state")) != (digest, "Waiting"):
            yield "The next step approves a plan that does not wait."


def after_cure(status):
    """Yield objections to the status of a cluster whose members all work."""
    texts = [
        x["what"] for x in status.get("problems", ()) if x.get("code") or x["kind"] == "outage"
    ]
    if OF_AN_OUTAGE.search("\n".join((*texts, *status.get("warnings", ())))):
        yield "A cured finding is still shown."
    if REPAIRING.search(status.get("nextStep", "")) and "failedRequest" not in status:
        yield "A sound cluster is told to repair."


def about_events(before, status, events):
    """Yield objections to the events of one round, which began with the status `before`."""
    messages = [each["message"] for each in events if each["type"] == "Warning"]
    known = {each.get(x) for each in before.get("problems", ()) for x in ("key", "what")}
    for problem in status.get("problems", ()):
        is_new = known.isdisjoint((problem["key"], problem["what"]))
        place = problem["what"].partition(":")[0]  # the rest may have changed within the round
        if is_new and not any(each.startswith(place) for each in messages):
            yield "A new problem has no event."
    if set(messages).intersection(before.get("warnings", ())):
        yield "An old warning has a new event."


def about_requests(owner):
    """Yield objections after an undisturbed round, with a sound cluster and a working store."""
    status, bucket = owner.status, owner.site.home / "bucket"
    for task in ("backup", "drill", "repair-backups", "diagnose"):
        entry = status.get("tasks", {}).get(task, {})
        if entry.get("done") != owner.annotation(task) and "setback" not in entry:
            yield "A requested task has not run."
    if "backup" not in owner.intended:
        yield from about_missing_backups(owner)
        return
    stored = {f"{each.parent.name}/{each.stem}" for each in bucket.glob("*/2*.json")}
    if (name := status.get("tasks", {}).get("backup", {}).get("result")) and name not in stored:
        yield "The requested backup is not in the store."
    listed = {each["name"] for each in status.get("backups", ())}
    if listed != stored and "error" not in status["backupListing"]:
        yield "The list of backups differs from the store."
    is_plain = "encrypt-to" not in json.loads(status["validSpec"])["backup"]
    is_expected = is_plain and "BAK-008" not in (owner.annotation("accept") or "")
    if any(each.startswith("BAK-008") for each in status.get("warnings", ())) != is_expected:
        yield "The warning about plain backups is wrong."


def about_missing_backups(owner):
    """Yield objections to the status of a resource whose spec names no store."""
    is_shown = any(each.startswith("spec.backup ") for each in owner.status.get("warnings", ()))
    if is_shown == ("spec.backup" in (owner.annotation("accept") or "")):
        yield "The warning that no backups are taken is wrong."
