"""What each platform can do. Code asks for the ability that it needs, never for the platform.

No ability has a default, so a new platform has to answer all of them.
"""

from copy import replace
from enum import Enum

from msgspec import Struct


class LockPlace(Enum):
    """What keeps two commands from changing a cluster at the same time."""

    KERNEL = "kernel"  # files of this machine; the lock ends with the process that holds it
    HOSTS = "hosts"  # a majority of the hosts; it expires unless it is renewed
    ETCD = "etcd"  # a key in the cluster itself
    LEASE = "lease"  # a Lease of Kubernetes, which is also the lock of the records


class Abilities(Struct, frozen=True):
    # etcdpilot manages the members' files, services and data.
    has_hosts: bool
    # Members fail separately, and each has its own hardware and addresses.
    has_separate_machines: bool
    # etcdpilot logs in to the machines, and can reach members through them.
    uses_ssh: bool
    # etcdpilot can run programs on the members' machines, and look at their hardware.
    has_shell: bool
    # The user names the host of a new member.
    needs_host: bool
    # Members share an address, so etcdpilot chooses their ports.
    picks_ports: bool
    # Clients use one address for all voters, which stays when members come and go.
    balances_clients: bool
    # A replacement gets a new volume by itself, so an automatic one needs no spare host.
    provisions_volumes: bool
    # The members' files and data are in the folder of the cluster file.
    lives_in_its_folder: bool
    # Root owns the members' files, so that etcd cannot change them.
    installs_as_root: bool
    # etcdpilot copies each release of etcd to the members.
    installs_binaries: bool
    # Members run etcd from a directory of this machine, `paths.bin`.
    runs_binaries_in_place: bool
    # A member can be enabled, and then starts without etcdpilot.
    starts_at_boot: bool
    # A member listens within about a second of its start, so the others can wait for that.
    starts_promptly: bool
    # A member that was stopped does not start at boot, and one that was started does.
    stays_stopped: bool
    # Something else decides on the members, their release and their options. etcdpilot follows it,
    # and writes no service and no marker.
    follows_manager: bool
    # The hosts record the generation of the state, of which several machines may have a copy.
    records_generation: bool
    # The platform holds the only state, beside the members' own certificates.
    holds_state: bool
    # `member replace` writes `retire` into the cluster file. Otherwise only the state has it.
    retires_in_file: bool
    # Members can take backups on a schedule.
    has_timers: bool
    # `up` creates the cluster, and is the usual way to start it. Otherwise `apply` is.
    is_created_by_up: bool
    # Others may depend on the cluster, so stopping or restoring it is confirmed with its name.
    is_confirmed_by_name: bool
    lock: LockPlace
    # What messages call the machine of a member.
    machine: str
    # How long a member may take to answer. The election timeout is random, and a new member
    # publishes its client URL up to seven seconds late.
    start_seconds: float
    # How long a member that has failed is still waited for, because it is started again.
    retry_seconds: float
    # How long a member may answer before its process can be observed.
    report_seconds: float
    # How long a file that was written may take to reach a member that runs.
    delivery_seconds: float
    # How long the first member with a change is watched, unless the user says otherwise.
    watch_seconds: float


OF_LOCAL_PROCESSES = Abilities(
    has_hosts=True,
    has_separate_machines=False,
    uses_ssh=False,
    has_shell=True,
    needs_host=False,
    picks_ports=True,
    balances_clients=False,
    provisions_volumes=False,
    lives_in_its_folder=True,
    installs_as_root=False,
    installs_binaries=False,
    runs_binaries_in_place=True,
    starts_at_boot=False,
    starts_promptly=True,
    stays_stopped=False,
    follows_manager=False,
    records_generation=True,
    holds_state=False,
    retires_in_file=True,
    has_timers=False,
    is_created_by_up=True,
    is_confirmed_by_name=False,
    lock=LockPlace.KERNEL,
    machine="host",
    start_seconds=60.0,
    retry_seconds=0.0,
    report_seconds=0.0,
    delivery_seconds=0.0,
    watch_seconds=0.0,
)

OF_SYSTEMD = Abilities(
    has_hosts=True,
    has_separate_machines=True,
    uses_ssh=True,
    has_shell=True,
    needs_host=True,
    picks_ports=False,
    balances_clients=False,
    provisions_volumes=False,
    lives_in_its_folder=False,
    installs_as_root=True,
    installs_binaries=True,
    runs_binaries_in_place=False,
    starts_at_boot=True,
    starts_promptly=True,
    stays_stopped=False,
    follows_manager=False,
    records_generation=True,
    holds_state=False,
    retires_in_file=True,
    has_timers=True,
    is_created_by_up=False,
    is_confirmed_by_name=True,
    lock=LockPlace.HOSTS,
    machine="host",
    start_seconds=120.0,
    retry_seconds=15.0,  # three starts: systemd restarts a member every five seconds
    report_seconds=0.0,
    delivery_seconds=0.0,
    watch_seconds=15.0,
)

# Its binaries are only for restores and backups: the pods run those of their image.
OF_STATIC_PODS = replace(
    OF_SYSTEMD,
    stays_stopped=True,
    follows_manager=True,
    start_seconds=300.0,
    retry_seconds=150.0,  # while an API server hangs, the kubelet needs two minutes to start a pod
)

OF_PODS = Abilities(
    has_hosts=True,
    has_separate_machines=True,
    uses_ssh=False,
    has_shell=False,
    needs_host=False,
    picks_ports=False,
    balances_clients=True,
    provisions_volumes=True,
    lives_in_its_folder=False,
    installs_as_root=False,
    installs_binaries=False,
    runs_binaries_in_place=False,
    starts_at_boot=False,  # there is nothing to enable: a member that was started stays so
    starts_promptly=False,
    stays_stopped=True,
    follows_manager=False,
    records_generation=False,  # there is only one state, in a Secret
    holds_state=True,
    retires_in_file=False,  # Argo CD or Flux would undo the edit
    has_timers=False,
    is_created_by_up=False,
    is_confirmed_by_name=True,
    lock=LockPlace.LEASE,
    machine="node",
    start_seconds=300.0,  # with a new volume, and the download of the image
    retry_seconds=35.0,  # three starts: the kubelet waits 10 s, then 20 s
    report_seconds=20.0,  # the kubelet reports a container some time after its start
    delivery_seconds=120.0,  # the kubelet compares the Secrets of a pod once in 60 to 90 s
    watch_seconds=15.0,
)

OF_EXTERNAL_CLUSTERS = Abilities(
    has_hosts=False,
    has_separate_machines=True,
    uses_ssh=False,
    has_shell=False,
    needs_host=True,
    picks_ports=False,
    balances_clients=False,
    provisions_volumes=False,
    lives_in_its_folder=False,
    installs_as_root=False,
    installs_binaries=False,
    runs_binaries_in_place=False,
    starts_at_boot=False,
    starts_promptly=True,
    stays_stopped=False,
    follows_manager=False,
    records_generation=False,
    holds_state=False,
    retires_in_file=True,
    has_timers=False,
    is_created_by_up=False,
    is_confirmed_by_name=True,
    lock=LockPlace.ETCD,
    machine="host",
    start_seconds=120.0,
    retry_seconds=15.0,
    report_seconds=0.0,
    delivery_seconds=0.0,
    watch_seconds=15.0,
)
