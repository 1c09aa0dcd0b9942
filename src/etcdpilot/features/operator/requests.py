"""What people can ask of the operator, and with which kubectl. A request is like its command."""

import re
import shlex
from contextlib import suppress
from copy import replace
from datetime import UTC, datetime

from msgspec import Struct

from etcdpilot.model.advice import Command, Placeholder, Remedy, ShellSyntax
from etcdpilot.model.errors import SpecError
from etcdpilot.model.moments import LATEST, PastMoment, moment_of
from etcdpilot.model.reports.salvaged_copies import RECOVER_QUORUM
from etcdpilot.model.spec.managers import name_of
from etcdpilot.model.spec.resources import PAUSED, REQUEST, OnDemand, ResourceName

RESTORE, DESTROY = "restore", "destroy"
REPLACE, NOSPACE = "member replace", "recover nospace"
ACCEPT_LOSS, END_OLD_CLUSTER = "repair --accept-data-loss", "backup prune --old-cluster-ended"
AT, REVISION = "--at", "--revision"
OPTIONS: dict[str, tuple[str, ...]] = {
    RESTORE: (
        AT,
        REVISION,
        "--ignore-hash",
        "--lost",
        "--keep-revisions",
        "--of-another-cluster",
        "--without-auth",
    ),
    RECOVER_QUORUM: (
        "--lost",
        "--member",
        "--keep-revisions",
        "--accept-data-loss",
        "--without-auth",
    ),
    DESTROY: ("--lost",),
    REPLACE: (),
    NOSPACE: (),
    ACCEPT_LOSS: (),
    END_OLD_CLUSTER: (),
}
WITHOUT_PLAN = {
    "backup save": OnDemand.BACKUP,
    "backup verify --repair": OnDemand.REPAIR_BACKUPS,
    "backup drill": OnDemand.DRILL,
    "upkeep run --only test-restore": OnDemand.DRILL,
    "upkeep run --only doctor": OnDemand.DIAGNOSE,
}
OWN_WORK = ("apply", "up")
# Errors and findings speak to a person who has typed a command. These are the operator's terms.
AGAIN = r"(?:un (?:the same |this |the )(?:etcdpilot )?(?:command )?again|epeat the command)"
TERMS = {
    f"R{AGAIN}": "The operator tries again",
    f"r{AGAIN}(?: to continue)?": "let the operator try again",
    r"(?<=[Tt]hen) run:": ":",
    "cluster file|(?<=match its )file": "spec",
    "this machine": "the operator",
}
TAKE_VALUES = dict.fromkeys(("--lost", "--member"), "a member") | {
    AT: "a time",
    REVISION: "a revision",
}
BACKUP = re.compile(r"([A-Za-z0-9][\w.-]*/)?[A-Za-z0-9][\w.-]*", re.ASCII)  # never a path
KEPT_CLAIM = re.compile(r"[a-z0-9][\w.-]*:pvc/[a-z0-9][a-z0-9.-]*", re.ASCII)


class OperatorRequest(Struct, frozen=True):
    """`options`: names with their values, which are empty for flags."""

    verb: str
    backup: str = ""
    options: tuple[tuple[str, str], ...] = ()
    member: str = ""

    def values(self, option: str) -> tuple[str, ...]:
        return tuple(value for name, value in self.options if name == option)

    def has(self, flag: str) -> bool:
        return bool(self.values(flag))

    @property
    def moment(self) -> PastMoment | None:
        """The recorded one that a restore goes back to, in place of a backup."""
        for each in self.values(AT):
            return moment_of(each, datetime.now(UTC))
        return next((PastMoment(revision=int(each)) for each in self.values(REVISION)), None)

    def at_revision(self, revision: int) -> OperatorRequest:
        others = (each for each in self.options if each[0] not in (AT, REVISION))
        return OperatorRequest(self.verb, options=((REVISION, str(revision)), *others))

    @property
    def text(self) -> str:
        words = (
            self.verb,
            self.backup,
            self.member,
            *(word for pair in self.options for word in pair),
        )
        return " ".join(filter(None, words))


def read_request(text: str) -> OperatorRequest:
    """What follows `#` is a remark, which makes a request different from the one before."""
    words = text.partition("#")[0].replace("=", " ").split()
    verb = next((each for each in OPTIONS if words[: len(each.split())] == each.split()), None)
    if task := WITHOUT_PLAN.get(" ".join(words)):
        raise wrong(text, f"This needs no plan. Give the annotation {task.annotation} a new value.")
    if verb is None:
        raise wrong(text, f"The operator plans: {', '.join(OPTIONS)}.")
    del words[: len(verb.split())]
    backup = words.pop(0) if verb == RESTORE and words and words[0][:2] != "--" else ""
    member = words.pop(0) if verb == REPLACE and words else ""
    if verb == REPLACE and not re.fullmatch(r"[a-z0-9][a-z0-9-]*", member):
        raise wrong(text, f"Name a member after {REPLACE}.")
    if words and not OPTIONS[verb]:
        raise wrong(text, f"Leave out {words[0][:40]!r}.")
    options = []
    while words:
        name = words.pop(0)
        if name not in OPTIONS[verb]:
            raise wrong(text, f"{name[:40]!r} is not one of: {', '.join(OPTIONS[verb])}.")
        if name in TAKE_VALUES and not words:
            raise wrong(text, f"Name {TAKE_VALUES[name]} after {name}.")
        while name == AT and words[1:] and not words[1].startswith("--"):
            words[:2] = [" ".join(words[:2])]  # a printed time has spaces
        options.append((name, checked(text, name, words.pop(0)) if name in TAKE_VALUES else ""))
    moments = [name for name, _ in options if name in (AT, REVISION)]
    is_name = BACKUP.fullmatch(backup or "x") or KEPT_CLAIM.fullmatch(backup)
    if verb == RESTORE and (len(moments) + bool(backup) != 1 or not is_name):
        raise wrong(text, f"Name one of these: a backup in the store, latest, {AT} or {REVISION}.")
    return OperatorRequest(verb, backup, tuple(options), member)


def checked(text: str, option: str, value: str) -> str:
    """A time becomes one in UTC, so that it means the same later, and on another machine."""
    if option == REVISION and not re.fullmatch(r"[1-9][0-9]{0,18}", value):
        raise wrong(text, f"Write a number after {REVISION}.")
    if option != AT:
        return value
    try:
        time = moment_of(value.strip("'\""), datetime.now(UTC)).time
    except ValueError as error:
        forms = "10m, 2026-01-31T14:05:30Z or latest"
        raise wrong(text, f"{error} Write {forms}.") from None
    return time.isoformat().replace("+00:00", "Z") if time else LATEST


def wrong(text: str, remedy: str) -> SpecError:
    return SpecError(f"The request {text[:80]!r} cannot be read.", remedy=remedy)


class KubectlSurface(Struct, frozen=True):
    """Stands for the reader of a status, who has a spec and kubectl, and has run no command.

    `accepting` is the command that accepts the warning which is shown.
    """

    name: ResourceName
    accepting: Command | None = None

    def steps_for(self, command: Command) -> Remedy | None:
        """Return the edit or the annotation that does the same, or None if it needs a laptop."""
        name, verb = self.name, command.verb
        words = [name_of(each) for each in command.without_host().words if each != "--yes"]
        typed = " ".join(words)
        restores_any = verb == RESTORE and words[1:2] in ([LATEST], ["FILE"])
        if not name.has_store and restores_any:
            return Remedy(replace(command, words=(verb, Placeholder("FILE"), *command.words[2:])))
        if not name.has_store and verb == "backup save":
            return Remedy(Command("backup save FILE"))
        if task := WITHOUT_PLAN.get(typed):
            return self.with_new_value(f"{task.annotation}=")
        if verb == "upkeep run" or typed in OWN_WORK:
            wait = "Wait for the operator, which does that. To follow it:"
            return Remedy(wait, name.kubectl("describe"))
        match verb:
            case "upgrade" | "member add" | "member remove":
                return Remedy(f"Change the spec ({typed}):", name.kubectl("edit"))
            case "upkeep accept" if self.accepting:
                return Remedy(self.accepting)
            case "state new-key":
                return Remedy(Command.shell("ssh-keygen -t ed25519 -N {} -f recovery.key", ""))
            case "down":
                return Remedy(name.annotate(PAUSED, "true"), command, name.annotate(PAUSED, None))
        with suppress(SpecError):
            request = read_request(" ".join((verb, LATEST, *words[2:])) if restores_any else typed)
            return self.with_new_value(f"{REQUEST}={request.text} # ")
        return None

    def with_new_value(self, beginning: str) -> Remedy:
        """Return the command that sets an annotation, with the time at the end of its value."""
        unique = ShellSyntax(shlex.quote(beginning) + "$(date +%s)")
        return Remedy(self.name.kubectl("annotate", "--overwrite").plus("{}", unique))

    def sentence(self, text: str) -> str:
        for pattern, term in TERMS.items():
            text = re.sub(pattern, term, text)
        return text
