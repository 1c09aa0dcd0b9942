"""The timer sends the errors of the cluster file to people, so they must repeat no token."""

import pytest

from etcdpilot.clusterfile.load import load
from etcdpilot.model.errors import SpecError


@pytest.mark.parametrize(
    "section",
    [
        "notify: {command: page --token 's3cr3t'}",
        "notify: {command: [page, s3cr3t]}",
        "notify: page --token s3cr3t",
        "notify: {apprise: 'slack://s3cr3t'}",
        "heartbeat-file: 'http://127.0.0.1/s3cr3t'",
        "heartbeat: 'http://127.0.0.1/s3cr3t'",
    ],
)
def test_a_mistake_is_named_without_its_value(section):
    text = f"name: dev\nmembers: [{{name: a, host: 192.0.2.1}}]\nupkeep:\n  {section}\n"
    with pytest.raises(SpecError) as raised:
        load(text)
    said = " ".join(map(str, raised.value.problems))
    assert "upkeep." in said and "s3cr3t" not in said
