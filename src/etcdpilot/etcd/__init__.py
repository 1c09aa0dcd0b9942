"""The client of etcd's API. Programs of others import it from `etcdpilot`; the modules of this
package may change at any time."""

import os

import etcdpilot

# gRPC reads this once, when it is first imported, and otherwise writes its own lines to stderr:
# failed handshakes, "fork() handlers". Every module of this package that imports grpc has passed
# through here first.
os.environ.setdefault("GRPC_VERBOSITY", "NONE")

TYPE_CHECKING = False
if not TYPE_CHECKING:

    def __getattr__(name):
        from etcdpilot.etcd.other_names import no_name

        if name in etcdpilot.__all__:
            return getattr(etcdpilot, name)
        raise no_name(__name__, name)
