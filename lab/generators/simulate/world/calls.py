"""What all calls to a simulated member share: who calls, errors, and proposals."""

import grpc
import grpc.aio

from etcdpilot.etcd import etcd_pb2 as pb
from lab.generators.simulate.world import raft


def refusal(code, text, prefix="etcdserver: "):
    empty = grpc.aio.Metadata()
    return grpc.aio.AioRpcError(grpc.StatusCode[code], empty, empty, prefix + text)


class Call:
    """`common_name`: of the client's certificate. Handlers return the fields of their answer."""

    def __init__(self, world, process, common_name, metadata):
        self.world, self.process = world, process
        self.common_name, self.metadata = common_name, metadata

    @property
    def store(self):
        return self.process.store

    @property
    def header(self):
        return pb.Header(
            cluster_id=self.process.data.cluster_id,
            member_id=self.process.id,
            revision=self.store.revision,
            raft_term=self.store.term,
        )

    def require_leader(self):
        if self.process.leader is None:
            raise refusal("UNAVAILABLE", "no leader")

    def require_root(self):
        """Other users may do nothing that etcdpilot does."""
        if not self.store.has_auth:
            return
        name = self.common_name
        if token := self.metadata.get("token"):
            name, known_to = self.world.tokens[token]
            if self.process.pid not in known_to:
                raise refusal("UNAUTHENTICATED", "invalid auth token")
        if not name:
            raise refusal("INVALID_ARGUMENT", "user name is empty")
        if name not in self.store.users or "root" not in self.store.users[name].roles:
            raise refusal("PERMISSION_DENIED", "permission denied")

    def commit(self, store):
        self.require_leader()
        raft.replicate(self.process.leader, store)

    def change(self, what, store):
        """A commit after which the promises are checked, and at which a command can be killed."""
        self.require_leader()
        self.world.controller.moment()
        if self.world.controller.is_dead:
            raise refusal("UNAVAILABLE", "Socket closed", prefix="")
        with self.world.change(what):
            self.commit(store)
