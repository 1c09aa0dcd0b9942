"""How the user has selected a cluster, and which commands can be given the same options."""

from collections.abc import Iterator
from itertools import pairwise

from msgspec import Struct

# A test compares these with the command line. A group stands for all its commands. The commands
# that are in neither set take only -f and --state.
GROUPS = frozenset(
    "backup check discovery dns kv member monitor operator pki recover state upkeep".split()  # noqa: SIM905
)
TAKE_ENDPOINTS = frozenset(
    {"backup save", "check perf", "dashboard", "defrag", "doctor", "env", "kv", "member"}
    | {"logs", "monitor", "pki status", "recover nospace", "recover password", "status", "top"}
    | {"repair", "restore", "undo", "backup diff", "backup list", "backup prune", "recover data"}
)
# These read the volumes of pods.
TAKE_TOOLS = frozenset(
    {"backup diff", "backup list", "backup prune", "kv undo", "recover data", "repair", "undo"}
    | {"restore"}
)
# These print settings for other programs, or measure the way from this machine.
TAKE_NO_HOST = frozenset({"check perf", "dashboard", "env", "monitor"})
# Their --host is the new host of a member.
TAKE_VIA = frozenset({"member replace", "member update"})
TAKE_NO_CLUSTER = frozenset(
    {"adopt", "completion", "confd", "discovery", "explain", "init", "lint", "schema", "version"}
    | {"pki bundle", "pki check", "pki gencert", "pki info", "pki print-defaults", "pki sign"}
    | {"operator", "state new-key"}
)
# If one of these is refused, `apply` does not do its work later: it has recorded nothing yet.
NOT_FINISHED_BY_APPLY = frozenset(
    {"member add", "member remove", "member replace", "member update", "migrate", "recover quorum"}
    | {"recover data", "restore", "upgrade", "upkeep run"}
)


class HostsAsked(Struct, frozen=True):
    """The values of --host, --identity and --accept-new-host-keys."""

    hosts: tuple[str, ...] = ()
    identity: str = ""
    accept_new: bool = False


class PodsAsked(Struct, frozen=True):
    """The values of --pods, --context and --kubeconfig."""

    pods: str = ""  # NAMESPACE/NAME, or a name in the namespace of the context
    context: str = ""
    kubeconfig: str = ""

    @property
    def namespace(self) -> str:
        return self.pods.rpartition("/")[0]

    @property
    def name(self) -> str:
        return self.pods.rpartition("/")[2]


class Selection(Struct, frozen=True):
    """The values of the options that select the cluster again; empty where none is needed. It never
    has a password."""

    file: str = ""
    state: str = ""
    endpoints: str = ""
    cacert: str = ""
    cert: str = ""
    key: str = ""
    user: str = ""
    program: str = "etcdpilot"
    # The command that is running, for advice to repeat it. Options: name, value unless it is a
    # flag, and whether it can be given several times.
    verb: str = ""
    arguments: tuple[str, ...] = ()
    options: tuple[tuple[str, str | None, bool], ...] = ()
    hosts: str = ""  # with commas
    identity: str = ""
    pods: PodsAsked = PodsAsked()
    names_hosts: bool = True  # False if Kubernetes chooses the node of a new member

    @property
    def takes_user(self) -> bool:
        """Tell whether the running command has the option --user, and was called without it."""
        names = {self.verb, self.verb.partition(" ")[0]}
        return not (self.user or self.restores_by_file(self.verb)) and bool(names & TAKE_ENDPOINTS)

    def restores_by_file(self, verb: str) -> bool:
        """Tell whether this is `restore`, and only a cluster file can lead it to the members."""
        return verb == "restore" and not (self.hosts or self.pods.pods)

    def options_for(self, verb: str, own: tuple[object, ...]) -> list[tuple[str, str]]:
        """What a command with these options of its `own` needs besides them.

        A command that needs a cluster file gets -f without a value if there are only endpoints:
        without -f, it would change the cluster of ./cluster.yaml.
        """
        names = {verb, verb.partition(" ")[0]}
        if verb == "adopt" and self.identity:
            return [("--identity", self.identity)]
        selecting = {"-f", "--endpoints", "--help", *(() if verb == "migrate" else ("--pods",))}
        if names & TAKE_NO_CLUSTER or selecting.intersection(own):
            return []
        options = {"-f": self.file, "--state": "" if verb == "dashboard" else self.state}
        needs_file = self.restores_by_file(verb) or (verb == "recover data" and "--out" not in own)
        if names & TAKE_ENDPOINTS and not needs_file:
            options |= {"--endpoints": self.endpoints, "--cacert": self.cacert}
            options |= {"--cert": self.cert, "--key": self.key, "--user": self.user}
            if self.hosts and names & TAKE_NO_HOST:
                return [("--endpoints", self.endpoints)]
            options |= {"--via" if verb in TAKE_VIA else "--host": self.hosts}
            options |= {"--identity": self.identity, "--pods": self.pods.pods}
            options |= {"--context": self.pods.context, "--kubeconfig": self.pods.kubeconfig}
            if verb in TAKE_TOOLS:
                options |= {name: x for name, x, _ in self.options if name == "--tools-image" and x}
        elif (self.endpoints or self.hosts or self.pods.pods) and not self.file:
            return [("-f", "")]
        return [(name, value) for name, value in options.items() if value and name not in own]

    def options_besides(self, own: tuple[object, ...]) -> Iterator[str]:
        """The words of the options that were given, except those that `own` replaces."""
        for name, value, multiple in self.options:
            if (name, value) not in pairwise(own) if multiple else name not in own:
                yield from (name,) if value is None else (name, value)
