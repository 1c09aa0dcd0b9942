"""Puts the containers of a case on the test host, and tries whether they work."""

from __future__ import annotations

import time
from contextlib import suppress

from lab.generators.broken.cases import Case
from lab.generators.broken.client import Client, Health, has_cluster_version
from lab.generators.broken.containers.installation import (
    APP,
    COMPOSE,
    NETWORK,
    Service,
    compose_file,
    run_command,
)
from lab.generators.broken.installation import RELEASES
from lab.generators.broken.stage import SOUND_PATIENCE, wait_for
from lab.generators.broken.table import LATER
from lab.hosts import Lab, LabError
from lab.hosts.engine_image import engine_folder
from lab.hosts.installations.container_images import load_images
from lab.hosts.kubernetes.cluster import install_etcdpilot

PATIENCE = 14  # seconds: a new member may need 7 to publish its URLs
CLEAR = f"""
systemctl stop 'shop-*.socket'; systemctl stop 'shop-*'; systemctl reset-failed
docker ps -aq | xargs -r docker rm -fv; docker volume prune -af; docker network prune -f
rm -rf {APP} /var/lib/etcd-* /etc/.etcdpilot* /root/.local; mkdir -p {APP}
echo VOLUMES=./volumes >{APP}/prod.env
"""
DATA = (
    "srv/app",
    "var/lib/etcd-*",
    "var/lib/containerd/docker/volumes",
    "var/lib/containerd/docker/overlay2/*/diff",
)


def boot() -> Lab:
    lab = Lab.up(1, node_image=str(engine_folder()))
    install_etcdpilot(lab.hosts[0])
    load_images(lab.hosts[0], RELEASES)
    return lab


class Stage:
    def __init__(self, lab: Lab, case: Case) -> None:
        self.lab, self.host, self.case = lab, lab.hosts[0], case
        self.client = Client(uses_advertised_urls=False)
        self.runs: dict[str, str] = {}  # the last `docker run` of each container

    def run(self, *lines: str) -> None:
        """A mistake may keep a container from being started, so failures are no errors."""
        self.host.run("\n".join((f"cd {APP}", *lines)), check=False, timeout=300)

    def build(self, patience: float = PATIENCE) -> Health:
        case = self.case
        self.run(CLEAR, f"docker network create {NETWORK}" if case.design.layout == "run" else "")
        affected = [each for each in case.members if each.name in case.affected]
        if case.moment == LATER:
            self.create(case.earlier, case.earlier)
            wait_for(lambda: not self.client.health(case.sound).problem)
            wait_for(lambda: has_cluster_version(case.sound[0], self.lab.folder))
            self.client.write(case.sound[0], 10)
            if not self.client.acknowledged:
                raise LabError("the sound cluster took no write")
            names = " ".join(each.container for each in affected)
            self.run(f"docker stop -t 3 {names}; docker rm {names}")
        self.create(case.members, affected if case.moment == LATER else case.members)
        health = self.settled_health(patience if affected else SOUND_PATIENCE)
        keepers = [each for each in case.sound if each.name in health.complete]
        if 2 * len(keepers) > case.design.size:
            self.client.write(min(keepers, key=lambda each: each.name in case.affected), 5)
        return self.client.health(case.sound)

    def create(self, services: list[Service], new: list[Service]) -> None:
        design = self.case.design
        folders = (x.volume_on_host for x in new if x.source and design.storage == "directory")
        self.run(*(f"[ -d {x} ] || install -d -m 700 -o {design.user or 0} {x}" for x in folders))
        self.run(*(script for each in new for script in each.before))
        if design.layout == "compose":
            (self.host.root / APP[1:] / "compose.yaml").write_text(compose_file(services))
            # After one failure, Compose leaves the other containers as they are.
            self.run(f"{COMPOSE} up -d || docker start $(docker ps -aq)")
        else:
            self.runs |= {each.container: run_command(each) for each in new}
            self.run(*map(run_command, new))
        self.run(*(script for each in new for script in each.after))

    def settled_health(self, patience: float = PATIENCE) -> Health:
        deadline = time.monotonic() + patience
        while (
            health := self.client.health(self.case.sound)
        ).problem and time.monotonic() < deadline:
            time.sleep(1)
        return health

    def down_and_up(self, patience: float = SOUND_PATIENCE) -> Health:
        if self.runs:
            names = " ".join(self.runs)
            self.run(f"docker stop -t 3 {names}; docker rm {names}", *self.runs.values())
        else:
            self.run(f"{COMPOSE} down -t 3", f"{COMPOSE} up -d")
        return self.settled_health(patience)

    def has_copy(self) -> bool:
        """Search the volumes and the containers for a file with all acknowledged keys."""
        patterns = (f"{place}/**/{name}" for place in DATA for name in ("db", "*.wal"))
        for path in (path for each in patterns for path in self.host.root.glob(each)):
            with suppress(OSError), path.open("rb") as file:
                beginning = file.read(2 << 20)
                if all(key in beginning for key in self.client.acknowledged):
                    return True
        return not self.client.acknowledged
