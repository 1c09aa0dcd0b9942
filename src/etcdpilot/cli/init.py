"""`init`: prints a cluster file for new hosts, or for pods."""

from typing import Any

import click

from etcdpilot.clusterfile.write import init_file, pods_file
from etcdpilot.console.selecting.shared_options import SSH_LOGIN, etcd_image_option
from etcdpilot.console.shown_advice import warn
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import SpecError
from etcdpilot.model.etcd.releases import NEWEST, completed, warnings_when_building
from etcdpilot.model.etcd.versions import Version
from etcdpilot.model.spec.cluster_spec import USUAL_NAME
from etcdpilot.model.units import plural


@click.command()
@click.argument("hosts", nargs=-1)
@click.option("--name", default=USUAL_NAME, show_default=True, help="Name of the cluster.")
@click.option(
    "--etcd-version",
    help="Release of etcd.  [default: the one in --etcd-dir, or a recommended one]",
)
@click.option("--etcd-dir", default="", help="Directory that contains etcd, etcdctl and etcdutl.")
@click.option(
    "--ssh-user",
    "user",
    default="",
    help="User for SSH. Must be root, or be allowed to use sudo.",
)
@SSH_LOGIN
@click.option("--namespace", help="Run the members as pods in this namespace.")
@click.option("--context", default="", help="With --namespace: the context in the kubeconfig.")
@etcd_image_option(help="With --namespace: the repository of etcd's image.")
def init(
    hosts: tuple[str, ...],
    name: str,
    etcd_version: str | None,
    etcd_dir: str,
    namespace: str | None,
    context: str,
    image: str,
    **login: Any,
) -> None:
    """Print a complete cluster file for these hosts: etcdpilot init 10.0.1.10 10.0.1.11 10.0.1.12 >
    cluster.yaml

    A host may be written as NAME=USER@HOST:PORT, with the port of SSH. For pods in Kubernetes,
    write --namespace in place of hosts.
    """
    if namespace is not None:
        if hosts or etcd_dir or any(login.values()):
            raise SpecError(
                "Members in pods need no hosts, no SSH and no --etcd-dir.",
                remedy=Remedy("Leave them out:", Command("init --namespace {}", namespace)),
            )
        release = completed(etcd_version) if etcd_version else str(NEWEST[0])
        text = pods_file(namespace, name=name, version=release, context=context, image=image)
        click.echo(text, nl=False)
        return
    if context or image:
        raise click.UsageError("--context and --etcd-image need --namespace.")
    if not hosts:
        raise click.UsageError("Missing argument 'HOSTS...'. For pods, use --namespace.")
    version = completed(etcd_version) if etcd_version else str(release_for(etcd_dir))
    if etcd_version and etcd_dir and version not in etcd_version:  # only the line was named
        there = release_for(etcd_dir)
        version = str(there) if there.line == Version.parse(version).line else version
    text = init_file(hosts, name=name, version=version, etcd_dir=etcd_dir, **login)
    click.echo(text, nl=False)
    warn(*size_warnings(len(hosts)))


def size_warnings(members: int) -> list[str]:
    """Warn of a cluster that tolerates no failure, or no more than a smaller one."""
    if members < 3:
        return [
            f"With {plural(members, 'member')}, any failure stops the cluster. "
            "With 3 hosts, one may fail."
        ]
    if members % 2 == 0:
        failures = plural(members // 2 - 1, "failure")
        return [f"{members} members tolerate {failures}, as {members - 1} do. Use an odd number."]
    return []


def release_for(etcd_dir: str) -> Version:
    """The release in `etcd_dir`, else the recommended one, or that of the user's mirror."""
    if etcd_dir:
        from etcdpilot.releases.local_binaries import named

        return named(etcd_dir, for_hosts=True).version
    from etcdpilot.releases.automatic import choose_version

    version = choose_version()
    defects = warnings_when_building(version)
    warn(*defects)
    if defects or version.line < NEWEST[0].line:
        click.echo(
            f"The cluster file uses etcd {version}. If this machine can download the recommended "
            f"release, repeat the command with:\n    --etcd-version {NEWEST[0]}",
            err=True,
        )
    return version
