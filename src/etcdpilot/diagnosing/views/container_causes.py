"""Finds the mistakes that only containers have: in mounts, images, ports, networks and scripts."""

import posixpath
import re
import stat
from collections.abc import Iterator
from copy import replace
from difflib import get_close_matches

from etcdpilot.diagnosing.cluster_state import statuses_of
from etcdpilot.diagnosing.faults.start_faults import denied_path
from etcdpilot.diagnosing.views.member_mistakes import LISTENING, MemberComparison, Mistake
from etcdpilot.diagnosing.wording.option_edits import (
    file_edits,
    target_of,
    with_edits,
    with_same_data,
)
from etcdpilot.lint.compose_service import Files, ServiceKey
from etcdpilot.lint.installed_files import Changes, MemberFiles
from etcdpilot.model.advice import Act, Command, instruct
from etcdpilot.model.code_names import BAD_CONTAINER_SETTING, EMPTY_CONTAINER
from etcdpilot.model.edits import AccessEdit, SetAside
from etcdpilot.model.facts import Fix
from etcdpilot.model.reports.starts import StartFault
from etcdpilot.model.sentences import listed
from etcdpilot.model.spec.containers import Engine
from etcdpilot.rendering.options import variable

WITH_COLON = r"""(?<=["'])(ETCD_\w+): +"""
WITHOUT_VALUE = r"""(ETCD_\w*AUTO_TLS)(?=["']? *$)"""
LISTEN_ON_ALL = "Let it listen on 0.0.0.0. All who reach the container can then connect."
WITHOUT_DNS = {"bridge", "podman", "none"}


class ContainerCauses:
    """The `todo` of each mistake is its whole remedy."""

    def __init__(self, member: MemberComparison, engine: Engine) -> None:
        self.member, self.engine, self.installed = member, engine, member.installed
        self.crash = next(iter(member.view.faults), None)

    def before_options(self) -> Iterator[Mistake]:
        yield from self.missing_program()
        yield from self.shared_data()
        yield from self.variables_with_colons()
        yield from self.variables_without_values()
        yield from self.read_only_mount()
        yield from self.unused_data()
        yield from self.wrong_image()
        yield from self.bitnami_script()
        yield from self.unreadable_files()
        yield from self.foreign_peer_url()

    def after_options(self) -> Iterator[Mistake]:
        """A wrong option can cause these too."""
        if self.engine.address is not None:
            yield from self.unknown_to_peers()
            yield from self.outer_address()
            yield from self.only_loopback()
            yield from self.wrong_port()

    def key(self, name: str) -> ServiceKey:
        return ServiceKey(self.installed.files, name)

    def with_options(self, changes: Changes) -> Files:
        """A service without any option shows no form to follow, so it gets variables."""
        files = self.installed.files
        if changed := MemberFiles(files).with_options(changes):
            return tuple(changed.files)
        if self.member.options.keys().isdisjoint(changes):
            for name, value in changes.items():
                files = ServiceKey(files, "environment").with_variable(variable(name), value or "")
        return files

    def editing(self, task: str, files: Files, *, is_guess: bool = False) -> Fix:
        edits = list(file_edits(self.installed, files, is_guess=is_guess))
        return Fix(task, *edits, "Then, one member at a time:", with_edits(self.engine, edits))

    def missing_program(self) -> Iterator[Mistake]:
        if self.engine.lacks_program:
            files = self.key("entrypoint").with_value("etcd")
            what = "Its command begins with an option, and its image has no entrypoint."
            yield Mistake(
                BAD_CONTAINER_SETTING, what, "", todo=self.editing("Name the program.", files)
            )

    def shared_data(self) -> Iterator[Mistake]:
        own = self.installed
        if own.shares_data and not self.member.state.works:
            users = tuple(x.where for x in self.member.evidence.installed if x.data == own.data)
            what = f"Another container has its data directory {own.data} too."
            task = "Leave that data as it is. Give each member its own volume: the one that it had."
            if unused := self.member.seen.unused_data:
                task += f" No container uses {listed(unused)}."
            why = f"Only one member can use it. It is mounted in {listed(users)}."
            yield Mistake(BAD_CONTAINER_SETTING, what, why, todo=self.editing(task, own.files))

    def variables_with_colons(self) -> Iterator[Mistake]:
        variables = self.key("environment")
        if names := tuple(re.findall(WITH_COLON, variables.text)):
            files = with_same_data(self.installed, variables.substituted(WITH_COLON, r"\1="))
            what = f"These variables have `: ` in place of `=`, so etcd does not get them: {listed(names)}."
            todo = self.editing(
                "In a list, write NAME=value. Keep its `data-dir` as it is now.", files
            )
            yield Mistake(BAD_CONTAINER_SETTING, what, "", is_cause=self.member.fails, todo=todo)

    def variables_without_values(self) -> Iterator[Mistake]:
        """That is also how variables are passed on, so it counts only if etcd misses them."""
        variables = self.key("environment")
        names = tuple(re.findall(WITHOUT_VALUE, variables.text, re.MULTILINE))
        if names and self.crash and self.crash.entry == "https-without-certificate":
            what = f"It has an https URL without a certificate, and no value for {listed(names)}."
            why = "Compose takes a variable without a value from its own environment, or omits it."
            task = "If self-signed certificates are meant, which authenticate nobody:"
            files = variables.substituted(WITHOUT_VALUE, r"\1=true")
            yield Mistake("CLU-035", what, why, todo=self.editing(task, files, is_guess=True))

    def read_only_mount(self) -> Iterator[Mistake]:
        for folder in (each for each in self.engine.folders if each.is_read_only):
            files = self.key("volumes").substituted(
                rf"(:{re.escape(folder.target)}/?):ro\b", r"\1:rw"
            )
            what = f"The volume of its data is mounted read-only: {folder.mount}."
            yield Mistake(
                BAD_CONTAINER_SETTING, what, "", todo=self.editing("Mount it read-write.", files)
            )

    def unused_data(self) -> Iterator[Mistake]:
        """Report the data of an earlier container, if this one has no write to lose."""
        member, engine = self.member, self.engine
        is_blank = {each.revision for each in statuses_of(member.evidence).values()} == {1}
        is_blank = is_blank and member.state.answers
        has_failed = self.crash is not None and (
            self.crash.entry == "bootstrapped" or "mkdir" in self.crash.line
        )
        has_failed |= StartFault.LOST_DATA in member.faults
        mounted = [each for each in member.seen.unused_data if engine.inside(each)]
        candidates = mounted or (member.seen.unused_data if is_blank else ())
        if not (candidates and engine.folders and (is_blank or has_failed)):
            return
        (folder,) = get_close_matches(self.installed.data, candidates, 1, 0)
        task, files = self.using(folder)
        stops = [
            each.manager.stop for each in member.evidence.installed if is_blank and member.others
        ]
        edits = list(file_edits(self.installed, files, is_guess=True))
        todo = Fix(
            f"If that is its data, and no client has written since, {task}.",
            *edits,
            instruct(
                "Stop all members before you start the first: the two histories must not meet.",
                Act.STOP_ALL,
            )
            if stops
            else "",
            *(stops if self.installed is member.evidence.installed[0] else ()),
            "Then create it again:",
            with_edits(replace(engine, folders=()), edits),
        )
        own = engine.folders[0]
        what = f"Its `data-dir` {own.path} ({own.mount or 'on no volume'}) has no keys, but there is data in {folder}."
        why = "A mount, the name of a volume or project, or `data-dir` may have changed."
        yield Mistake(EMPTY_CONTAINER, what, why, is_cause=bool(mounted), todo=todo)

    def using(self, folder: str) -> tuple[str, Files]:
        """Return the task and the files that make this folder of the host its data directory."""
        own, inside = self.engine.folders[0], self.engine.inside(folder)
        if inside and not self.engine.is_bitnami:
            return f"set `data-dir={inside}`", self.with_options({"data-dir": inside})
        source, target = folder, own.path
        while target != own.target and posixpath.basename(source) == posixpath.basename(target):
            source, target = posixpath.dirname(source), posixpath.dirname(target)
        is_volume = source.endswith("/_data")
        source = source.split("/")[-2] if is_volume else source
        files = self.key("volumes").with_mount(source, target)
        if is_volume and files != self.installed.files:
            declared = rf"\g<0>{source}: {{external: true}}\n\1"
            files = tuple(
                replace(x, text=re.sub(r"(?m)^volumes:\n( +)", declared, x.text)) for x in files
            )
        return f"mount {source} at {target}", files

    def wrong_image(self) -> Iterator[Mistake]:
        """The image that it ran before is that of the others, or is still on its host."""
        if self.crash is None or self.crash.fault is not StartFault.RELEASE:
            return
        member, release = self.member, self.member.data.version
        working = (each.installed.engine for each in member.others if each.state.works)
        tags = (x for x in member.seen.image_tags if f"{x.lstrip('v')}.".startswith(f"{release}."))
        images = [x.image for x in working if x] + [f"{self.engine.repository}:{x}" for x in tags]
        files = self.key("image").with_value(images[0]) if images else self.installed.files
        needed = f"etcd {release}" if release else "the release that it ran before"
        what = (
            f"The member does not start with the image {self.engine.image}: {self.crash.sentence}."
        )
        task = f"Go back to an `image` of {needed}. Leave the data as it is."
        yield Mistake(
            "DATA-019", what, f"Its log says: {self.crash.line}", todo=self.editing(task, files)
        )

    def bitnami_script(self) -> Iterator[Mistake]:
        if self.crash is None or not self.engine.is_bitnami:
            return
        line, note = self.crash.line, f"{self.installed.data}/member_id"
        if self.crash.fault is StartFault.PERMISSION and self.engine.user in ("root", "0"):
            cause = "With `user: root`, Bitnami's script runs etcd as a user of its own"
            todo = self.editing("Remove `user`.", self.key("user").removed())
        elif "ALLOW_NONE_AUTHENTICATION" in line:
            cause = "Bitnami's script needs ETCD_ROOT_PASSWORD or ALLOW_NONE_AUTHENTICATION"
            task = "Set ETCD_ROOT_PASSWORD. Only if all who reach it may use it without a login:"
            files = self.key("environment").with_variable("ALLOW_NONE_AUTHENTICATION", "yes")
            todo = self.editing(task, files, is_guess=True)
        elif "Updating member" in line and self.engine.has_member_id and not self.engine.unkept:
            cause = f"Bitnami's script fails to update the member with the ID in {note}"
            edit = SetAside(target_of(self.installed), (note,))
            todo = Fix(
                "etcd does not need that file. This renames it:", Command("repair"), edits=[edit]
            )
        else:
            return
        what = f"The member does not start: {self.crash.sentence}. {cause}."
        yield Mistake(BAD_CONTAINER_SETTING, what, f"Its log says: {line}", todo=todo)

    def unreadable_files(self) -> Iterator[Mistake]:
        """etcd names only the first. Directories above a mount do not matter in a container."""
        failed, user, inside = self.member.view, self.installed.user, self.engine.inside
        paths = {path for name, path in self.member.options.items() if name.endswith("-file")}
        denied = denied_path(self.crash) if self.crash else ""
        if not (user and denied and denied in map(inside, paths)):
            return
        target, folders = target_of(self.installed), set(map(posixpath.dirname, paths))
        edits = []
        for file in dict.fromkeys(x for x in failed.examination.used_files if inside(x.path)):
            mode = file.mode >> 6 if str(file.uid) == user else file.mode
            if file.path in paths and not mode & stat.S_IROTH:
                edits.append(AccessEdit(target, file.path, user, "u+r", is_guess=True))
            elif file.path in folders and not mode & stat.S_IXOTH:
                edits.append(AccessEdit(target, file.path, mode="a+x", is_guess=True))
        if edits:
            what = f"The member does not start: its user {user} may not read {denied}."
            task = "If other programs use these files, mount a copy that belongs to it. Otherwise:"
            todo = Fix(task, *edits, "Then start it:", self.engine.start)
            yield Mistake("DATA-020", what, "A mounted file keeps its owner and mode.", todo=todo)

    def foreign_peer_url(self) -> Iterator[Mistake]:
        """The members list it by a name of its container, and it advertises another."""
        member, option = self.member, "initial-advertise-peer-urls"
        hosts = {url.host for url in member.urls(option)}
        is_listed = member.others and member.peer_url.host in self.engine.aliases
        if (
            member.fails
            and is_listed
            and member.options.get(option)
            and not hosts & self.engine.aliases
        ):
            changes = {option: str(member.peer_url)}
            if cluster := member.agreed("initial-cluster"):
                changes["initial-cluster"] = cluster
            what = f"`{option}` is {member.value(option)}, which is not a name of its container."
            todo = self.editing(f"Set it to {member.peer_url}.", self.with_options(changes))
            yield Mistake(BAD_CONTAINER_SETTING, what, "", todo=todo)

    def unknown_to_peers(self) -> Iterator[Mistake]:
        member, engine, name = self.member, self.engine, self.member.peer_url.host
        peers = [
            x.installed.engine for x in member.others if x.installed.host == self.installed.host
        ]
        is_of_engine = re.fullmatch(r"(?!localhost)[\w-]+", name) and engine.networks
        if not (peers and is_of_engine and member.fails and not member.crash):
            return
        theirs = {network for each in peers if each for network in each.networks} - WITHOUT_DNS
        if not theirs & engine.networks:
            network = min(theirs, default="etcd")
            what = f"It shares no network with DNS with the other members: it is on {min(engine.networks)}."
            files = ServiceKey(self.key("networks").removed(), "network_mode").removed()
            if not engine.service:
                files = self.key("network_mode").with_value(network)
            elif theirs and not network.endswith("_default"):
                files = self.installed.files
            is_new = (
                not (theirs or engine.service) and self.installed is member.evidence.installed[0]
            )
            create = (
                Command.shell("{} network create {}", engine.program, network) if is_new else None
            )
            todo = Fix("Put all members on one network.", create, self.editing("", files))
            yield Mistake(BAD_CONTAINER_SETTING, what, f"They cannot resolve {name}.", todo=todo)
        elif name not in engine.aliases:
            what = (
                f"The members call it {name}, which is not a name of the container {engine.unit}."
            )
            todo = self.editing("Give it that `hostname`.", self.key("hostname").with_value(name))
            yield Mistake(BAD_CONTAINER_SETTING, what, "", todo=todo)

    def outer_address(self) -> Iterator[Mistake]:
        """0.0.0.0 takes the place of all other addresses with the same port."""
        if not (self.crash and self.crash.entry == "foreign-address"):
            return
        host, changes = self.member.unbound.rpartition(":")[0].strip("[]"), {}
        for name in LISTENING:
            urls = self.member.urls(name)
            opened = {x.port: replace(x, host="0.0.0.0") for x in urls if x.host == host}
            if opened:
                changes[name] = ",".join(dict.fromkeys(str(opened.get(x.port, x)) for x in urls))
        if changes:
            what = f"The member does not start: it listens on {host}, which its container does not have."
            why = "A container has its own addresses. Published ports lead there from the host."
            todo = self.editing(LISTEN_ON_ALL, self.with_options(changes))
            yield Mistake("CLU-035", what, why, todo=todo)

    def only_loopback(self) -> Iterator[Mistake]:
        """Without a published port that may be meant, for a container that shares its network."""
        member, urls = self.member, self.member.urls("listen-client-urls")
        if not (urls and member.fails and not member.crash and all(x.is_loopback for x in urls)):
            return
        changes = {
            "listen-client-urls": str(replace(urls[0], host="0.0.0.0")),
            "advertise-client-urls": member.options.get("advertise-client-urls")
            or str(replace(urls[0], host=self.engine.service or self.engine.unit)),
        }
        what = f"It listens only on the loopback address of its container: `listen-client-urls` is {urls[0]}."
        why = "Neither other containers nor published ports reach that."
        if member.seen.keys_inside is not None:
            why += f" Inside, it serves {member.seen.keys_inside} keys."
        todo = self.editing(
            LISTEN_ON_ALL, self.with_options(changes), is_guess=not self.engine.published
        )
        yield Mistake(BAD_CONTAINER_SETTING, what, why, todo=todo)

    def wrong_port(self) -> Iterator[Mistake]:
        """Another container may share its network and listen there, so this is a warning."""
        listeners = [self.member.urls(f"listen-{x}-urls") for x in ("client", "peer", "metrics")]
        unused = set(self.engine.port_targets) - {url.port for urls in listeners for url in urls}
        if unused and listeners[0] and listeners[0][0].port not in self.engine.port_targets:
            wrong, right = min(unused), listeners[0][0].port
            files = self.key("ports").substituted(rf":{wrong}(?![\d:])", f":{right}")
            what = f"Its published port leads to port {wrong} of the container, but etcd listens on {right}."
            todo = self.editing(f"Publish port {right}.", files, is_guess=True)
            yield Mistake(BAD_CONTAINER_SETTING, what, "", is_cause=False, todo=todo)
