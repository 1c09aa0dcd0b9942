"""The steps for a member that supervisord starts, or nobody that etcdpilot can ask."""

from dataclasses import replace

from etcdpilot.libs.values import dataclass
from etcdpilot.model.advice import Act, Command, Placeholder, Remedy
from etcdpilot.model.spec.managers import Manager

OWN_START = Command.shell("START-COMMAND", remark="# your own, with its usual user")


@dataclass(frozen=True, slots=True)
class Supervisord(Manager):
    """`unit` is the name of the process, as in `etcd` or `GROUP:etcd`."""

    config: str = "/etc/supervisor/supervisord.conf"
    client: str = "supervisorctl"
    is_outside_systemd = True

    def telling(self, verb: str) -> Command:
        program = self.unit or Placeholder("PROGRAM")
        return Command.shell("{} -c {} {} {}", self.client, self.config, verb, program)

    @property
    def name(self) -> str:
        return "supervisord"

    @property
    def elsewhere(self) -> Manager:
        return replace(self, unit="")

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
    def update(self) -> Command:
        """Only `update` reads supervisord's own files again. It takes the name of a group."""
        group = replace(self, unit=self.unit.partition(":")[0])
        return group.telling("update").doing(Act.RESTART)

    @property
    def with_changes(self) -> Remedy:
        return Remedy(self.update, self.restart)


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
