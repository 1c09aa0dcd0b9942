"""Steps that keep the cluster's consumers working, such as Patroni and kube-apiserver."""

from etcdpilot.model.sentences import listed
from etcdpilot.model.spec.host_files import FileSpec, LeafCertificate
from etcdpilot.model.steps.step_facts import NO_EFFECT, HasReason, KeepsMembership, Trait


class UpdateConsumer(KeepsMembership, HasReason, frozen=True):
    """Write files of one program on one host, let it read them, and wait until it works.

    `urls` and `paths` (CA, certificate, key) are for its settings file. They are written when the
    step is carried out: that file may contain secrets, which do not belong in a plan. No `urls`:
    its settings stay. `restarts`: a reload is not enough for this Patroni.
    """

    consumer: str  # title of its ConsumerSpec
    files: tuple[FileSpec, ...]
    urls: tuple[str, ...]
    paths: tuple[str, str, str]
    reloads: bool
    because: str
    restarts: bool = False
    server_name: str = ""

    traits = Trait.HARMLESS | Trait.PART_OF_RENEWAL
    hosts = ()
    effects = NO_EFFECT

    @property
    def signs(self) -> bool:
        """Tell whether the consumer gets a new certificate, which needs the key of a CA."""
        return any(isinstance(file.content, LeafCertificate) for file in self.files)

    @property
    def action(self) -> str:
        doing = "update" if self.reloads else "write the certificate of"
        return f"{doing} {self.consumer}{' and restart it' if self.restarts else ''}"


class UpdateKubeadm(KeepsMembership, frozen=True):
    """Write the members as `etcd.external` into kubeadm's ConfigMap, on the host of a consumer."""

    consumer: str
    urls: tuple[str, ...]
    paths: tuple[str, ...]  # CA, certificate, key

    traits = Trait.HARMLESS | Trait.PART_OF_RENEWAL | Trait.PART_OF_ROTATION
    hosts = ()
    effects = NO_EFFECT

    def __str__(self) -> str:
        return "write the members into kubeadm's ClusterConfiguration"


class RenewClients(KeepsMembership, frozen=True):
    """Issue certificates of `pki client` again, in the directories where it has written them.
    Changes only this machine. `clients`: name and directory."""

    clients: tuple[tuple[str, str], ...]

    traits = Trait.SIGNS
    hosts = ()
    effects = NO_EFFECT

    def __str__(self) -> str:
        places = tuple(f"{name} in {directory}" for name, directory in self.clients)
        return f"renew the certificate of {listed(places)}"


class PauseFailover(KeepsMembership, HasReason, frozen=True):
    """Pause Patroni's failover, so that it keeps its primary whatever happens to etcd.

    `programs` has the names of the consumers.
    """

    programs: tuple[str, ...]

    because = "members of etcd stop, or Patroni restarts"
    traits = Trait.HARMLESS | Trait.SWITCHES_FAILOVER | Trait.PART_OF_ROTATION
    hosts = ()
    effects = NO_EFFECT

    @property
    def action(self) -> str:
        return f"pause the automatic failover of {listed(self.programs)}"


class ResumeFailover(KeepsMembership, frozen=True):
    """Resume Patroni's failover. This is also done if an earlier step has failed."""

    programs: tuple[str, ...]

    traits = (
        Trait.HARMLESS
        | Trait.AFTER_FAILURE
        | Trait.SWITCHES_FAILOVER
        | Trait.HOUSEKEEPING
        | Trait.PART_OF_RENEWAL
    )
    hosts = ()
    effects = NO_EFFECT

    def __str__(self) -> str:
        return f"resume the automatic failover of {listed(self.programs)}"


class HoldPatroni(KeepsMembership, HasReason, frozen=True):
    """Pause Patroni if etcd has a quorum, and stop it where it could act on an old leader key."""

    programs: tuple[str, ...]

    because = "the restored leader key may name a former primary"
    traits = Trait.HARMLESS | Trait.NEEDS_NO_MEMBERS
    hosts = ()
    effects = NO_EFFECT

    @property
    def action(self) -> str:
        return f"keep {listed(self.programs)} from promoting a replica"


class RestartPatroni(KeepsMembership, HasReason, frozen=True):
    """Restart Patroni on all its hosts, the last primary first, and end its pause.

    The hosts get the files of `updates` before their start. A failure is recorded, and ends the
    plan only if this `is_retry`.
    """

    programs: tuple[str, ...]
    because: str
    updates: tuple[UpdateConsumer, ...] = ()
    follows_restore: bool = False  # in the same plan
    ends_restore: bool = False
    is_retry: bool = False

    hosts = ()
    effects = NO_EFFECT

    @property
    def traits(self) -> Trait:
        if self.follows_restore:
            return Trait.HARMLESS | Trait.NEEDS_NO_MEMBERS | Trait.AFTER_FAILURE
        if self.is_retry:
            return Trait.HARMLESS | Trait.PART_OF_RENEWAL
        return Trait.HARMLESS | Trait.PART_OF_RENEWAL | Trait.HOUSEKEEPING

    @property
    def action(self) -> str:
        doing = "update and restart" if self.updates else "restart"
        return f"{doing} {listed(self.programs)}, the last primary first"


class RestartConsumer(KeepsMembership, HasReason, frozen=True):
    """Carry out the update of a consumer after a restore. If it fails, that is only recorded."""

    update: UpdateConsumer
    ends_restore: bool = False

    because = "etcd's data is replaced"
    traits = Trait.HARMLESS | Trait.NEEDS_NO_MEMBERS
    hosts = ()
    effects = NO_EFFECT

    @property
    def action(self) -> str:
        if self.update.files or self.update.urls:
            return self.update.action
        return f"restart {self.update.consumer}"


ConsumerStep = (
    UpdateConsumer
    | UpdateKubeadm
    | RenewClients
    | PauseFailover
    | ResumeFailover
    | HoldPatroni
    | RestartPatroni
    | RestartConsumer
)
