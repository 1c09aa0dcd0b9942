"""Helpers for tests: a real cluster on this machine, and pytest fixtures."""

TYPE_CHECKING = False
if TYPE_CHECKING:
    from etcdpilot.testing.local_cluster import LocalCluster as LocalCluster
else:

    def __getattr__(name):
        if name == "LocalCluster":
            from etcdpilot.testing.local_cluster import LocalCluster

            return LocalCluster
        from etcdpilot.etcd.other_names import no_name

        raise no_name(__name__, name)
