"""Exact commands for two repairs of a cluster whose hosts etcdpilot does not manage.

Both start etcd once beside its service, with the data of a member. That works however the service
gets its options, and leaves nothing to undo in its files.
"""

import posixpath
from collections.abc import Mapping

from msgspec import Struct

from etcdpilot.diagnosing.members.option_risks import with_files
from etcdpilot.model.advice import Act, Command, Placeholder, Remedy, Word
from etcdpilot.model.reports.evidence import ClusterEvidence, MemberEvidence
from etcdpilot.model.spec.managers import Manager
from etcdpilot.model.state.installed import InstalledMember

SECONDS = 20
URL = "https://127.0.0.1:23799"
PEER_FILES = ("peer-cert-file", "peer-key-file", "peer-trusted-ca-file")
OF_PEERS = ("peer-client-cert-auth", "peer-auto-tls", "heartbeat-interval", "election-timeout")


class OneStart(Struct, frozen=True):
    """What is known of how a member runs. Its command line lacks what comes from the environment or
    from a file, so a value that is not there becomes a placeholder."""

    member: MemberEvidence
    options: Mapping[str, str]
    manager: Manager
    program: str = "etcd"
    directory: str = ""  # in which it runs, if its host was read

    @classmethod
    def of(cls, member: MemberEvidence, evidence: ClusterEvidence) -> OneStart:
        known = with_files(evidence)
        there = (x.name for x in evidence.installed if member.url in client_urls(x))
        name = known.get(member.name, {}).get("name") or next(there, member.name)
        options = {**known.get(name, {}), **known.get(member.name, {})}
        if member.entry is not None:
            options["name"] = member.entry.name
            options["advertise-client-urls"] = ",".join(member.entry.client_urls)
            options["initial-advertise-peer-urls"] = ",".join(member.entry.peer_urls)
        found = next((x for x in evidence.installed if x.name == name), None)
        options = {"name": name} | options if found else options
        if found is None or found.is_data_guessed:
            return cls(member, options, evidence.manager_of(name))
        program = found.program if "/etcd" in found.program else "etcd"
        options["data-dir"] = found.data
        return cls(member, options, found.manager, program, found.directory)

    @property
    def name(self) -> str:
        return self.options.get("name") or self.member.name

    def value(self, option: str) -> Word:
        return self.options.get(option) or Placeholder(option.upper())

    def path(self, option: str) -> Word:
        path = self.options.get(option) and posixpath.join(self.directory, self.options[option])
        return path.rstrip("/") if path and path.startswith("/") else Placeholder(option.upper())

    @property
    def folders(self) -> list[Word]:
        return [self.path(x) for x in ("data-dir", "wal-dir") if x == "data-dir" or self.has(x)]

    def has(self, option: str) -> bool:
        return bool(self.options.get(option))

    @property
    def etcd(self) -> list[Word]:
        """It publishes its name and its client URLs again. Without a quota, a large database raises
        no alarm."""
        words: list[Word] = [self.program, "--name", self.value("name")]
        for option, folder in zip(("--data-dir", "--wal-dir"), self.folders, strict=False):
            words += [option, folder]
        for option in ("advertise-client-urls", "initial-advertise-peer-urls"):
            words += [f"--{option}", self.value(option)]
        return [*words, "--quota-backend-bytes=-1"]

    @property
    def to_peers(self) -> list[Word]:
        words: list[Word] = ["--listen-peer-urls", self.value("listen-peer-urls")]
        words += [f"--{each}={self.options[each]}" for each in OF_PEERS if self.has(each)]
        is_secure = "https:" in self.options.get("initial-advertise-peer-urls", "")
        for option in PEER_FILES:
            is_needed = is_secure and not self.has("peer-auto-tls") and not self.directory
            if self.has(option) or (is_needed and not self.has(PEER_FILES[0])):
                words += [f"--{option}", self.path(option)]
        return words

    def around(self, *commands: Command) -> Remedy:
        """The files that root's etcd creates must get the owner of the others."""
        owners = (
            Command.shell("chown -R --reference {} {}", x, x)
            for x in map(behind_link, self.folders)
        )
        steps = Remedy(self.manager.stop, *commands, *owners, self.manager.resume)
        steps = steps.on(self.member.name)
        unknown = any(each.placeholders for each in steps.commands)
        return Remedy(
            steps,
            ""
            if self.directory
            else "Use the member's own etcd binary, and the name of its service.",
            "The words in capitals are its options of the same names. With --host, etcdpilot fills them in."
            if unknown
            else "",
        )


def behind_link(folder: Word) -> Word:
    """Without the slash, cp and chown would take only a symbolic link, and not its directory."""
    return f"{folder}/" if isinstance(folder, str) else folder


def client_urls(member: InstalledMember) -> tuple[str, ...]:
    """A member that refuses the login does not tell its name."""
    return member.urls("advertise-client-urls") + member.urls("listen-client-urls")


def copying(folder: Word, evidence: ClusterEvidence) -> Command:
    """Copy it beside itself, and neither over nor into an earlier copy."""
    copy: Word = Placeholder("COPY")
    if isinstance(folder, str):
        copy = f"{folder}.copy-{evidence.now:%Y%m%dT%H%M%SZ}"
    return Command.shell("mkdir {} && cp -aT {} {}", copy, behind_link(folder), copy)


def alone_again(member: MemberEvidence, evidence: ClusterEvidence, *, is_saved: bool) -> Remedy:
    """Meanwhile it listens only on sockets in the working directory, which other users cannot
    use."""
    start = OneStart.of(member, evidence)
    copies = [] if is_saved else [copying(each, evidence) for each in start.folders]
    once = Command.shell("timeout {} {} --force-new-cluster", SECONDS, start.etcd).doing(
        Act.FORCE_NEW
    )
    once = once.plus("--listen-client-urls unix://once:1 --listen-peer-urls unix://once:2")
    return Remedy(f"On the host of {start.name}, as root:", start.around(*copies, once))


def new_root_password(member: MemberEvidence, evidence: ClusterEvidence) -> Remedy:
    """etcd takes the CN of a certificate that it trusts as the user."""
    start = OneStart.of(member, evidence)
    files = "--cert-file root.crt --key-file root.key --trusted-ca-file root.crt"
    etcd = Command.shell("{} {} --listen-client-urls {}", start.etcd, start.to_peers, URL)
    etcdctl = posixpath.join(posixpath.dirname(start.program), "etcdctl")
    return Remedy(
        f"On the host of {start.name}, as root, while all members work. No data is replaced, and only this "
        "member is down for a moment:",
        Command.shell("cd $(mktemp -d)"),
        Command.shell("openssl req -x509 -newkey rsa:2048 -nodes -days 1 -subj /CN=root").plus(
            "-addext subjectAltName=IP:127.0.0.1 -keyout root.key -out root.crt"
        ),
        start.around(
            etcd.plus("{} --client-cert-auth 2>etcd.log &", files.split()),
            Command.shell("ETCDCTL_API=3 {} --endpoints {} --cacert root.crt", etcdctl, URL)
            .plus("--cert root.crt --key root.key --dial-timeout 60s --command-timeout 60s")
            .plus("user passwd root"),
            Command.shell("kill $! && wait $!").doing(Act.STOP),
        ),
    )
