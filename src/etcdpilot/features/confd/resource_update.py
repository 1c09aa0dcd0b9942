"""One resource: render, compare, check, put in place, reload. An unchanged file touches nothing."""

from __future__ import annotations

import asyncio
import contextlib
import errno
import grp
import os
import pwd
import re
import secrets
import signal
import stat
import tempfile
from collections.abc import Mapping
from contextlib import suppress
from copy import replace
from dataclasses import dataclass, field
from enum import Enum
from pathlib import Path
from typing import Literal

from msgspec import Struct

from etcdpilot.features.confd.confd_log import ConfdLog
from etcdpilot.features.confd.confd_settings import ConfdSettings, Resource
from etcdpilot.features.confd.templates.confd_functions import confd_functions
from etcdpilot.features.confd.templates.template_keys import KeyTree, tree_of
from etcdpilot.features.confd.templates.world import TemplateEnvironment
from etcdpilot.files.environment import user_command_environment
from etcdpilot.files.file_locks import open_handle
from etcdpilot.files.permissions import SAFE, find_weakness
from etcdpilot.files.user_files import read_bytes
from etcdpilot.libs.durable_files import rename_durably, sync
from etcdpilot.libs.gotemplate import Limits
from etcdpilot.libs.gotemplate.builtins import BUILTINS
from etcdpilot.libs.gotemplate.functions import function
from etcdpilot.libs.gotemplate.parser import Parsed, parse
from etcdpilot.libs.gotemplate.string_literals import quote
from etcdpilot.libs.gotemplate.template_errors import FunctionError, ParseError, TemplateError
from etcdpilot.libs.gotemplate.template_executor import execute
from etcdpilot.libs.gotemplate.values import Value
from etcdpilot.libs.saved_text import NotText, decoded
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import SpecError
from etcdpilot.model.inputs import CONFD_TEMPLATE

_PLACE = re.compile(r"\{\{\s*\.(src|dest)\s*\}\}")
_KEPT_OUTPUT = 4096

_MADE_WITH = 0o644
_KEPT = -1  # for fchown
_IN_PLACE = (errno.EBUSY, errno.EXDEV)


class ResourceOutcome(Enum):
    UNCHANGED = "unchanged"
    WRITTEN = "written"
    NOT_WRITTEN = "not written"  # noop
    FAILED = "failed"
    RELOAD_OWED = "reload owed"  # the file was written, but its program was not reloaded yet


class ResourceFailed(Exception):
    """Why a resource could not be processed; this is logged, and tried again."""


@dataclass(slots=True)
class Processor:
    """Processes one resource again and again; keeps the template that it read, for as long as its
    file is the same."""

    resource: Resource
    settings: ConfdSettings
    world: TemplateEnvironment
    log: ConfdLog
    _read: tuple[tuple[int, int, int], ConfdTemplate] | None = field(default=None)
    _warned: set[str] = field(default_factory=set)
    reason: str = ""  # why it last went wrong; empty when it went well

    async def process(self, entries: Mapping[bytes, bytes]) -> ResourceOutcome:
        """`entries` are the keys below the resource's paths. Everything that goes wrong is logged,
        never raised."""
        try:
            outcome = await self._process(entries)
            self.reason = self.reason if outcome is ResourceOutcome.RELOAD_OWED else ""
            return outcome
        except (ResourceFailed, TemplateError) as failed:
            self._say(str(failed))
        except OSError as error:
            self._say(f"{error.strerror}: {error.filename or self.resource.dest}")
        except Exception as error:  # a mistake of ours in one file must not stop the others
            self._say(
                f"{self.resource.dest} could not be created: {error!r}. This is a bug in etcdpilot."
            )
        return ResourceOutcome.FAILED

    def _say(self, why: str) -> None:
        """An error that repeats is logged as an error only once."""
        self.log.at("debug" if why == self.reason else "error", why)
        self.reason = why

    async def _process(self, entries: Mapping[bytes, bytes]) -> ResourceOutcome:
        template = self._template()
        tree = await asyncio.to_thread(tree_of, dict(entries), self.resource.prefix)
        text = await asyncio.to_thread(template.render, tree, self.world)
        if not self.settings.compat:
            self._require_own_directory()
        staged = stage(self.resource, text.encode("utf-8", "surrogateescape"))
        for warning in staged.warnings:
            if warning not in self._warned:
                self._warned.add(warning)
                self.log.warning(warning)
        try:
            if not staged.differs():
                self.log.debug(f"Target config {self.resource.dest} in sync")
                return await self._settle_debt(ResourceOutcome.UNCHANGED)
            if self.settings.noop:
                self.log.warning(f"Noop mode enabled. {self.resource.dest} will not be modified")
                return ResourceOutcome.NOT_WRITTEN
            await self._install(staged)
        finally:
            if not self.settings.keep_stage_file:
                staged.path.unlink(missing_ok=True)
        return await self._settle_debt(ResourceOutcome.WRITTEN)

    def _require_own_directory(self) -> None:
        """Other users could replace the directory by a link, and the new file before it is checked
        with `check_cmd`. In /tmp they cannot."""
        dest = Path(self.resource.dest)
        found = find_weakness(dest.with_name(f".{dest.name}.new"))
        if found is not None:
            raise ResourceFailed(
                Remedy(
                    f"{dest} is not written, because other users can change its directory. {found.why}",
                    found.remedy,
                    "To write the file nevertheless, run this before confd:",
                    Command.shell("export {}={}", SAFE, found.place),
                )
            )

    @property
    def _template_path(self) -> Path:
        return Path(self.settings.confdir) / "templates" / self.resource.src

    def _template(self) -> ConfdTemplate:
        path = self._template_path
        try:
            seen = path.stat()
        except OSError:
            raise ResourceFailed(f"Missing template: {path}") from None
        stamp = (seen.st_mtime_ns, seen.st_size, seen.st_ino)
        if self._read is None or self._read[0] != stamp:
            self.log.debug(f"Compiling source template {path}")
            try:
                self._read = (stamp, ConfdTemplate.parse(path.name, self._template_text(path)))
            except (ParseError, SpecError) as error:
                cause = " ".join(str(error).split("\n")) if isinstance(error, SpecError) else error
                raise ResourceFailed(f"Unable to process template {path}, {cause}") from None
        return self._read[1]

    def _template_text(self, path: Path) -> str:
        """Line ends and bytes of other encodings belong to the file that is written. confd also
        copies a byte-order mark."""
        saved = read_bytes(path, CONFD_TEMPLATE)
        if not self.settings.compat:
            with suppress(NotText):
                return decoded(saved)
        return saved.decode("utf-8", "surrogateescape")

    async def _install(self, staged: Staged) -> None:
        dest = self.resource.dest
        self.log.info(f"Target config {dest} out of sync")
        if self.resource.check_cmd and not self.settings.sync_only:
            ended = await self._run(
                self.resource.check_cmd, staged.path, self.resource.check_timeout
            )
            if ended.problem:
                if ended.output:
                    self.log.error(ended.output)
                raise ResourceFailed(f"Config check failed: {ended.problem}")
        self._owe_reload()
        if not staged.install():
            self.log.warning(f"{dest} is a mount point, so it could not be replaced in one step")

    async def _run(self, command: str, src: Path, seconds: float) -> Ended:
        command = filled(command, src=str(src), dest=self.resource.dest)
        self.log.debug(f"Running {command}")
        return await run_command(command, seconds)

    # What is owed: a mark beside the file says that a reload is still to come. It is set before the
    # file is replaced, so that neither a failed reload nor an end of this program in between is
    # forgotten, as confd forgets them.

    @property
    def _debt(self) -> Path:
        dest = Path(self.resource.dest)
        return dest.parent / f".{dest.name}.reload-owed"

    @property
    def _reloads(self) -> bool:
        return bool(self.resource.reload_cmd) and not self.settings.sync_only

    def _owe_reload(self) -> None:
        if self._reloads and not self.settings.compat:
            # Never through a link: the folder may belong to the program that reads the file.
            os.close(
                os.open(self._debt, os.O_RDONLY | os.O_CREAT | os.O_NOFOLLOW | os.O_NONBLOCK, 0o644)
            )

    async def _settle_debt(self, outcome: ResourceOutcome) -> ResourceOutcome:
        owes = self._reloads and (
            outcome is ResourceOutcome.WRITTEN or (not self.settings.compat and self._debt.exists())
        )
        if owes and not self.settings.noop:
            command, seconds = self.resource.reload_cmd, self.resource.reload_timeout
            ended = await self._run(command, self._template_path, seconds)
            if ended.problem:
                output = f"\n{ended.output}" if ended.output else ""
                self._say(f"Reload of {self.resource.dest} failed: {ended.problem}{output}")
                return ResourceOutcome.RELOAD_OWED
            self._debt.unlink(missing_ok=True)
        if outcome is ResourceOutcome.WRITTEN:
            self.log.info(f"Target config {self.resource.dest} has been updated")
        return outcome


class ConfdTemplate(Struct, frozen=True):
    """Read once, rendered for every state of its keys."""

    parsed: Parsed

    @classmethod
    def parse(cls, name: str, text: str) -> ConfdTemplate:
        """`name` is the file's own name, as confd's messages have it. Raises ParseError."""
        known = {*BUILTINS, *confd_functions(KeyTree({}), TemplateEnvironment()), "include"}
        return cls(parse(name, text, known))

    def render(self, tree: KeyTree, world: TemplateEnvironment) -> str:
        """Raises ExecutionError; a template that ends in an error has written nothing."""
        parsed = self.parsed

        def include(name: str, data: Value) -> str:
            """The fork's `include "name" data`: a defined template as text, for a pipeline."""
            if name not in parsed.definitions:
                raise FunctionError(f"template {quote(name)} not defined")
            definitions = parsed.definitions | {parsed.name: parsed.definitions[name]}
            return execute(replace(parsed, definitions=definitions), data, known, Limits())

        known = {**BUILTINS, **confd_functions(tree, world)}
        known["include"] = function("string, any", include)
        return execute(parsed, None, known, Limits())


# Runs check and reload commands: through the shell, with an end in time, and with everything they
# started.


class Ended(Struct, frozen=True):
    """`problem` is empty when the command did what it should, else what is wrong, in confd's words
    where it has any."""

    problem: str
    output: str


def filled(command: str, *, src: str, dest: str) -> str:
    """`{{.src}}` and `{{.dest}}` replaced. Nothing else is: other braces belong to the command."""
    return _PLACE.sub(lambda found: src if found.group(1) == "src" else dest, command)


async def run_command(command: str, seconds: float) -> Ended:
    """`seconds` 0 waits forever. A command that takes longer is killed with all that it
    started."""
    # A file, not a pipe: a service that the command has started may keep a pipe open, and `wait`
    # would wait until it is closed.
    with tempfile.TemporaryFile() as output:
        process = await asyncio.create_subprocess_shell(
            command,
            env=user_command_environment(),
            stdin=asyncio.subprocess.DEVNULL,
            stdout=output,
            stderr=asyncio.subprocess.STDOUT,
            start_new_session=True,
        )
        code = None
        try:
            async with asyncio.timeout(seconds or None):
                code = await process.wait()
        except TimeoutError:
            return Ended(f"no answer within {seconds:g} s", "")
        finally:
            if code is None:
                with contextlib.suppress(ProcessLookupError):
                    os.killpg(process.pid, signal.SIGKILL)
                await process.wait()
        output.seek(0)
        return Ended(_problem(code), output.read(_KEPT_OUTPUT).decode("utf-8", "replace").strip())


def _problem(code: int) -> str:
    if code < 0:
        return f"signal: {signal.strsignal(-code) or -code}".lower()
    return f"exit status {code}" if code else ""


# Puts a file in place whole: written beside its destination, compared, renamed over it. No reader
# sees half of one.


class Staged(Struct, frozen=True):
    """The new file beside its destination; `warnings` say which wishes about its owner could not be
    met. It gets its `owner` (user and group) last: until then its owner could change what
    `check_cmd` reads."""

    path: Path
    dest: Path
    owner: tuple[int, int]
    warnings: tuple[str, ...] = ()

    def differs(self) -> bool:
        """Whether the destination has another owner, group, mode or content; a missing one
        differs."""
        try:
            seen, new = self.dest.stat(), self.path.stat()
        except FileNotFoundError:
            return True
        if (seen.st_uid, seen.st_gid) != self.owner or seen.st_size != new.st_size:
            return True
        has_same_mode = stat.S_IMODE(seen.st_mode) == stat.S_IMODE(new.st_mode)
        return not has_same_mode or self.dest.read_bytes() != self.path.read_bytes()

    def install(self) -> bool:
        """Renames it over the destination; False when that is a mount of its own and was written in
        place instead."""
        with open_handle(self.path, os.O_RDONLY | os.O_NOFOLLOW) as handle:
            os.fchown(handle, *self.owner)
        try:
            rename_durably(self.path, self.dest)
        except OSError as error:
            if error.errno not in _IN_PLACE:
                raise
            self._write_in_place()
            sync(self.dest)
            return False
        return True

    def _write_in_place(self) -> None:
        # A file that is bind-mounted (as in a container) cannot be renamed over. Never through a
        # link: the folder may belong to another user, who could put one there once the mount is
        # gone.
        with (
            os.fdopen(os.open(self.path, os.O_RDONLY | os.O_NOFOLLOW), "rb") as staged,
            os.fdopen(os.open(self.dest, os.O_RDWR | os.O_NOFOLLOW), "r+b") as file,
        ):
            new = os.fstat(staged.fileno())
            file.write(staged.read())
            file.truncate()
            os.fchown(file.fileno(), new.st_uid, new.st_gid)
            os.fchmod(file.fileno(), stat.S_IMODE(new.st_mode))
        self.path.unlink()


def stage(resource: Resource, content: bytes) -> Staged:
    """Raises OSError when the folder of the destination is missing or full; then nothing is left
    behind."""
    dest = Path(resource.dest)
    owner, warnings = _owner(resource, dest.parent)
    path = dest.parent / f".{dest.name}{secrets.token_hex(6)}"
    handle = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600)
    try:
        with os.fdopen(handle, "wb") as file:
            file.write(content)
            os.fchmod(file.fileno(), _mode(resource, dest))
    except BaseException:
        path.unlink(missing_ok=True)
        raise
    return Staged(path, dest, owner, warnings)


def _owner(resource: Resource, folder: Path) -> tuple[tuple[int, int], tuple[str, ...]]:
    """User and group that a new file there can be given, tried with an empty one. If the user does
    not exist or this process may not set it, the file is written anyway, with a warning."""
    warnings: list[str] = []
    uid = resource.uid if resource.uid is not None else _id_of("user", resource.owner, warnings)
    gid = resource.gid if resource.gid is not None else _id_of("group", resource.group, warnings)
    with tempfile.TemporaryFile(dir=folder) as probe:
        try:
            if (uid, gid) != (_KEPT, _KEPT):
                os.fchown(probe.fileno(), uid, gid)
        except OSError as error:
            warnings.append(f"the owner of {resource.dest} cannot be changed: {error.strerror}")
        given = os.fstat(probe.fileno())
    return (given.st_uid, given.st_gid), tuple(warnings)


def _mode(resource: Resource, dest: Path) -> int:
    if resource.mode is not None:
        return resource.mode
    try:
        # Without setuid: the folder may belong to another user, who could put a link to a program
        # of root's there.
        return dest.stat().st_mode & 0o777
    except FileNotFoundError:
        return _MADE_WITH


def _id_of(kind: Literal["user", "group"], name: str, warnings: list[str]) -> int:
    if not name:
        return _KEPT
    try:
        return pwd.getpwnam(name).pw_uid if kind == "user" else grp.getgrnam(name).gr_gid
    except KeyError:
        effect = "belongs to" if kind == "user" else "gets the group of"
        warnings.append(
            f"the {kind} {name!r} does not exist, so the file {effect} the user that runs this"
        )
        return _KEPT
