"""`init`: prints a cluster file for new hosts."""

from __future__ import annotations

import click

from etcdpilot.model.etcd.versions import Version
from etcdpilot.model.spec.cluster import USUAL_NAME


@click.command()
@click.argument("hosts", nargs=-1, required=True)
@click.option("--name", default=USUAL_NAME, show_default=True, help="Name of the cluster.")
@click.option(
    "--etcd-version",
    default=None,
    help="Release of etcd.  [default: the one in --etcd-dir, or a recommended one]",
)
@click.option("--etcd-dir", default="", help="Directory that contains etcd, etcdctl and etcdutl.")
@click.option("--user", default="", help="User for SSH. Must be root or have passwordless sudo.")
@click.option("--identity", default="", help="File of the SSH key.")
@click.option(
    "--accept-new-host-keys",
    is_flag=True,
    help="Accept and record the keys of hosts that are not in known_hosts yet.",
)
def init(
    hosts: tuple[str, ...],
    name: str,
    etcd_version: str | None,
    etcd_dir: str,
    user: str,
    identity: str,
    accept_new_host_keys: bool,
) -> None:
    """Print a complete cluster file for these hosts: etcdpilot init 10.0.1.10 10.0.1.11 10.0.1.12 >
    cluster.yaml

    A host may be written as NAME=USER@HOST:PORT, with the port of SSH.
    """
    from etcdpilot.clusterfile.write import init_file
    from etcdpilot.model.etcd.typed_releases import completed

    version = completed(etcd_version) if etcd_version else str(release_for(etcd_dir))
    if etcd_version and etcd_dir and version not in etcd_version:  # only the line was named
        there = release_for(etcd_dir)
        version = str(there) if there.line == Version.parse(version).line else version
    text = init_file(
        hosts,
        name=name,
        version=version,
        etcd_dir=etcd_dir,
        user=user,
        identity=identity,
        accept_new=accept_new_host_keys,
    )
    click.echo(text, nl=False)


def release_for(etcd_dir: str) -> Version:
    """The release in `etcd_dir`, else one that this machine can install on the hosts."""
    if etcd_dir:
        from etcdpilot.releases.local_binaries import named

        return named(etcd_dir).version
    from etcdpilot.model.etcd.releases import NEWEST
    from etcdpilot.releases.automatic import choose_version

    version = choose_version()
    if version.line < NEWEST[0].line:
        click.echo(
            f"The cluster file uses etcd {version}. For a newer release, repeat the command with:\n"
            f"    --etcd-version {NEWEST[0]}",
            err=True,
        )
    return version
