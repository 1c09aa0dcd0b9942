"""`schema`: prints the JSON schema of the cluster file."""

import json

import click


@click.command()
def schema() -> None:
    """Print the JSON schema of the cluster file: etcdpilot schema > etcdpilot.schema.json"""
    from etcdpilot.clusterfile.schema_document import json_schema

    click.echo(json.dumps(json_schema(), indent=2))
