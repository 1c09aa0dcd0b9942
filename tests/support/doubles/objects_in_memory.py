"""An API server of Kubernetes for single objects, such as a Secret or a Lease."""

import asyncio
import copy
from concurrent.futures import ThreadPoolExecutor
from itertools import count

from etcdpilot.kube.api_types import KubeConflict, KubeNotFound, KubeUnreachable


class ObjectsInMemory:
    """`lost_answers`: so many of the next writes happen, but are not answered."""

    server = "https://api.test"

    def __init__(self) -> None:
        self.objects: dict[str, dict] = {}
        self.versions, self.lost_answers, self.is_down = count(1), 0, False

    def blocking(self, work):
        with ThreadPoolExecutor(1) as thread:
            return thread.submit(asyncio.run, work).result()

    def require_up(self) -> None:
        if self.is_down:
            raise KubeUnreachable(self.server, "The API server does not answer.")

    async def get(self, kind, namespace, name):
        self.require_up()
        return copy.deepcopy(self.objects.get(name))

    async def create(self, document):
        self.require_up()
        if document["metadata"]["name"] in self.objects:
            raise KubeConflict(self.server, "It exists.")
        return self.store(document, uid=str(next(self.versions)))

    async def replace(self, document):
        about = document["metadata"]
        self.require_version(about["name"], about["resourceVersion"])
        return self.store(document)

    async def delete(self, kind, namespace, name, *, uid, version):
        if name in self.objects:
            self.require_version(name, version)
            del self.objects[name]

    def require_version(self, name: str, version: str) -> None:
        self.require_up()
        if name not in self.objects:
            raise KubeNotFound(self.server, "It is gone.")
        if self.objects[name]["metadata"]["resourceVersion"] != version:
            raise KubeConflict(self.server, "It has changed.")

    def store(self, document, **about):
        document = copy.deepcopy(document)
        document["metadata"] |= {"resourceVersion": str(next(self.versions)), **about}
        self.objects[document["metadata"]["name"]] = document
        if self.lost_answers:
            self.lost_answers -= 1
            raise KubeUnreachable(self.server, "The connection was closed.")
        return copy.deepcopy(document)
