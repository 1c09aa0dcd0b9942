"""Lists the messages in the Go sources of etcd, raft and bbolt, to compare the catalogue with them.

The lab has the sources of the releases that it builds. Those of 3.4 come from Debian's package.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from dataclasses import dataclass
from enum import Enum
from pathlib import Path

from etcdpilot.catalog.lookup import MessageKind, recognise
from etcdpilot.releases.packages import unpack
from lab.hosts.etcd_binaries import BUILT, PACKAGED, beside
from lab.support.paths import cache_folder
from lab.support.programs import run

OLDEST = "3.4.23"
RELEASES = (OLDEST, *BUILT)


class Kind(Enum):
    CLIENT = "errors for clients"
    ENDING = "fatal lines and panics"
    START = "errors of a start"
    WARNING = "warnings"


TEXT = r'\(\s*(?:fmt\.\w+\(\s*)?(?:codes\.\w+, |os\.Stderr, )?("(?:[^"\\\n]|\\.)*"|`[^`]*`)'
ENDING = re.compile(r"(?:\.(?:Fatal|Panic)(?:f|ln)?|\bpanic)" + TEXT)
ERROR = re.compile(r"(?:errors(?:pkg)?\.New|fmt\.Errorf|status\.(?:New|Errorf?))" + TEXT)
WARNING = re.compile(r"(?<!fmt)(?<!status)\.(?:Merge)?(?:Warn|Warning|Error)f?" + TEXT)
BEFORE_EXIT = re.compile(r"\.\w+" + TEXT + r"[^{}]*?(?:\}\s*)*os\.Exit\([12]\)")
VERB = re.compile(r"%[-+#\d.]*[a-zA-Z]")

# These are not part of a member: tests, tools, proxies, and other operating systems.
ELSEWHERE = re.compile(
    r"_test\.go|\.pb\.|test|mock|proxy|gateway|_(?:windows|plan9|solaris|aix|android|wasm)|/doc\.go"
    r"|/(?:cmd|contrib|functional|integration|etcdctl|expect|report|surgeon|guts_cli|v2v3|cobrautl)/"
)
OF_CLIENTS = re.compile(r"/rpctypes/|/clientv3/|/client/v3@")
OF_START = re.compile(
    r"/(?:embed|etcdmain|config|flags|featuregate|netutil|srv|tlsutil|transport|types|fileutil|wal"
    r"|walpb|snap|schema|v[23]discovery|v3compactor|logutil)/"
    r"|/(?:bootstrap|config|cluster_util|server|backend|corrupt|membership/cluster|auth/options|storage/util)\.go"
)


@dataclass(frozen=True)
class SourceMessage:
    kind: Kind
    template: str
    file: Path

    @property
    def sample(self) -> str:
        """The message as it may appear in a log."""
        return VERB.sub(lambda verb: '"1"' if verb[0] == "%q" else "1", self.template)


def source_folders(release: str) -> list[Path]:
    if release == OLDEST:
        place = cache_folder() / "tools" / f"etcd-source-{release}"
        if not place.exists():
            with beside(place) as folder:
                unpack(("golang-etcd-server-dev",), PACKAGED[release], folder, version=release)
        root = place / "usr/share/gocode/src/go.etcd.io/etcd"
        return [each for each in sorted(root.iterdir()) if each.name != "client"]  # of the v2 API
    modules = Path(run(["go", "env", "GOMODCACHE"]).strip())
    server = modules / f"go.etcd.io/etcd/server/v3@v{release}"
    required = re.findall(r"\t(go\.etcd\.io/\S+) (v[13]\S+)", (server / "go.mod").read_text())
    return [server, *(modules / f"{name}@{version}" for name, version in required)]


def messages_of(release: str) -> list[SourceMessage]:
    """Each message once. One that consists of values alone is left out."""
    messages = {
        (each.kind, each.template): each
        for folder in source_folders(release)
        for file in sorted(folder.rglob("*.go"))
        for each in messages_in(file)
        if re.search(r"[A-Za-z]{3}", VERB.sub("", each.template))
    }
    return list(messages.values())


def messages_in(file: Path) -> Iterator[SourceMessage]:
    path = str(file).rpartition("go.etcd.io")[2]
    if ELSEWHERE.search(path):
        return
    searches = [(Kind.ENDING, ENDING), (Kind.ENDING, BEFORE_EXIT), (Kind.WARNING, WARNING)]
    if OF_CLIENTS.search(path):
        searches = [(Kind.CLIENT, ERROR)]
    elif OF_START.search(path):
        searches.append((Kind.START, ERROR))
    code = re.sub(r"(?m)^\s*//.*", "", file.read_text())
    for kind, pattern in searches:
        for literal in pattern.findall(code):
            text = literal[1:-1].replace('\\"', '"').replace("\\n", "\n")
            yield SourceMessage(kind, text.strip().partition("\n")[0], file)


def command() -> int:
    """`lab/bin/messages`: print the coverage of each release, and fail for a message without an
    entry.

    The figure in brackets counts those that only name a step, and leave the cause to an error."""
    missing = []
    for release in RELEASES:
        matches = {each: recognise(each.sample) for each in messages_of(release)}
        missing += [each for each, match in matches.items() if match is None]
        for kind in Kind:
            of_kind = [match for each, match in matches.items() if each.kind is kind]
            known = [match.entry.kind for match in of_kind if match]
            generic = known.count(MessageKind.GENERIC)
            print(f"{release:8}{kind.value:24}{len(known):4} of {len(of_kind):3} ({generic})")
    for each in missing:
        print(f"{each.file}: no entry for: {each.template}")
    return 1 if missing else 0
