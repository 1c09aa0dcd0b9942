"""What a script of an earlier release types does the same as the present spelling. That each of
its options still exists is checked in tests/unit/project/test_released_interfaces.py."""

import pytest

from lab.generators.simulate.actions import fault
from tests.support.commands_by_output import documents_in


@pytest.mark.parametrize(
    ("former", "present"),
    [
        ("member replace etcd-2 --host 192.0.2.13", "member replace etcd-2 192.0.2.13"),
        ("member update etcd-2 --host 192.0.2.13", "member update etcd-2 192.0.2.13"),
        ("recover nospace --keep-revisions 0", "recover nospace --keep-history 0"),
        ("destroy --gone etcd-0", "destroy --lost etcd-0"),
        (
            "backup schedule --every daily --keep 14d --on-members",
            "backup schedule daily --keep-daily 14 --on-members",
        ),
        ("backup list --from .", "backup list --store ."),
    ],
)
def test_a_former_spelling_has_the_same_result(begin, former, present):
    def result_of(command):
        user = begin()
        if command.startswith("destroy"):
            fault(user, "lose", 0)
        ended = user.site.run([*command.split(), "-o", "json"])
        assert ended.code != 2, ended.text
        first = documents_in(ended.out)[0]
        steps = [each["step"] for each in first.get("steps", ())] if "steps" in first else first
        return ended.code, steps, user.site.file.read_text()

    assert result_of(former) == result_of(present)
