"""A chart's etcd answers through a forwarded port, while its clients do not get there."""

from lab.hosts.installations import charts
from lab.hosts.installations.chart_release import ChartRelease, eventually
from lab.hosts.kubernetes.helm import needs_helm
from lab.hosts.kubernetes.namespaces import Namespace
from lab.support.extent import only_long

pytestmark = [needs_helm, only_long]


def test_a_release_without_a_password_over_a_volume_with_one(namespace: Namespace) -> None:
    release, laptop = ChartRelease(namespace, 10), namespace.laptop
    release.upgrade("replicaCount=1")
    charts.enable_auth(namespace, "etcd-0")
    namespace.wait_until_ready(1)
    questions = laptop.json_output("doctor", *release.selection)["health"]["questions"]
    assert questions["clients"]["answer"] == questions["restart"]["answer"] == "yes"
    namespace.kubectl("delete", "secret", "etcd")
    report = laptop.json_output("doctor", *release.selection)
    assert report["health"]["questions"]["restart"]["rules"] == ["CLU-081"]

    release.upgrade("replicaCount=1", "auth.rbac.create=false")
    eventually(lambda: "user name is empty" in namespace.kubectl("get", "events"))
    finding = release.first_finding("its release has no password")
    laptop.run("status", *release.selection, code=1)
    done = release.repair("--reset-password", code=1)
    assert "--reset-password was not used" in done.stdout + done.stderr

    disable = finding["commands"][0]["line"]
    namespace.shell(f"{disable} --password '{charts.PASSWORD}'")
    namespace.wait_until_ready(1)
    laptop.run("doctor", *release.selection)
