"""The steps for a member that supervisord starts, or nobody that etcdpilot can ask."""

from copy import replace
from dataclasses import dataclass

from etcdpilot.model.advice import Act, Command, Placeholder, Remedy
from etcdpilot.model.sentences import listed
from etcdpilot.model.spec.managers import Manager

OWN_START = Command.shell("START-COMMAND", remark="# your own, with its usual user")


@dataclass(frozen=True, slots=True)
class Supervisord(Manager):
    """`unit` is the name of the process, as in `etcd` or `GROUP:etcd`."""

    config: str = "/etc/supervisor/supervisord.conf"
    client: str = "supervisorctl"
    # The others in its group:
    running: tuple[str, ...] | None = None  # None: supervisord has not said
    autostarted: tuple[str, ...] = ()
    is_beside_etcd: bool = False  # one of the running ones is an etcd
    is_outside_systemd = True

    def telling(self, verb: str) -> Command:
        program = self.unit or Placeholder("PROGRAM")
        return Command.shell("{} -c {} {} {}", self.client, self.config, verb, program)

    @property
    def name(self) -> str:
        return "supervisord"

    @property
    def elsewhere(self) -> Manager:
        return Supervisord("", self.config, self.client)

    @property
    def allows_repair(self) -> bool:
        return True

    @property
    def start(self) -> Command:
        return self.telling("start").doing(Act.START)

    @property
    def stop(self) -> Command:
        return self.telling("stop").doing(Act.STOP)

    @property
    def restart(self) -> Remedy:
        return Remedy(self.telling("restart").doing(Act.RESTART))

    @property
    def status_query(self) -> tuple[str, ...]:
        return (self.client, self.config, self.unit)

    @property
    def group(self) -> str:
        return self.unit.partition(":")[0]

    @property
    def shares_group(self) -> bool:
        """Tell whether `update` may stop or start another program."""
        return self.running != () or bool(self.autostarted)

    @property
    def update(self) -> Command:
        """Only `update` reads supervisord's own files again. It takes the name of a group."""
        update = replace(self, unit=self.group).telling("update")
        if self.is_beside_etcd:
            return update.doing(Act.RESTART, Act.STOP_ALL)
        return update.doing(Act.RESTART)

    @property
    def group_update(self) -> Remedy:
        """Say what else `update` stops and starts, and bring back what runs without `autostart`."""
        if not self.shares_group:
            return Remedy(self.update)
        effects, start = [], None
        if self.running is None:
            effects.append("stops any other program of its group")
        elif self.running:
            effects.append(f"stops {listed(self.running)}")
            start = Command.shell("{} -c {} start {}", self.client, self.config, self.running)
        if idle := tuple(each for each in self.autostarted if each not in (self.running or ())):
            effects.append(f"starts {listed(idle)}")
        warning = (
            f"If the group's configuration has changed, `update` also {', and '.join(effects)}:"
        )
        return Remedy(warning, self.update, start)

    @property
    def with_changes(self) -> Remedy:
        return Remedy(self.group_update, self.restart)


@dataclass(frozen=True, slots=True)
class Unmanaged(Manager):
    """It was started by hand, as with nohup, or runs inside another program. Its commands are for
    a person, and may have placeholders."""

    unit: str = ""
    pid: int = 0  # while it runs
    command: Command | None = None  # that starts it as before, if that is known
    has_script: bool = False  # so that `command` also takes changed options
    is_outside_systemd = True

    @property
    def name(self) -> str:
        return "no service"

    @property
    def elsewhere(self) -> Manager:
        return Unmanaged()

    @property
    def can_start(self) -> bool:
        return False

    @property
    def start(self) -> Command:
        return (self.command or OWN_START).doing(Act.START)

    @property
    def with_changes(self) -> Remedy:
        return Remedy(
            self.stop.doing(Act.RESTART) if self.pid else None,
            self.start if self.has_script else OWN_START,
        )

    @property
    def stop(self) -> Command:
        if not self.pid:
            return Command.shell("kill PID", remark="# only if it runs").doing(Act.STOP)
        return Command.shell("kill {} && tail --pid {} -f /dev/null", self.pid, self.pid).doing(
            Act.STOP
        )

    @property
    def restart(self) -> Remedy:
        is_down = not self.pid and self.command is not None
        return Remedy(None if is_down else self.stop.doing(Act.RESTART), self.start)
