"""A change whose plans always ask for a further one."""

from copy import replace

from etcdpilot.model.errors import StalePlanError
from etcdpilot.workflows.members import free_space


def test_a_change_that_runs_out_of_plans_is_no_success_and_can_be_repeated(begin, monkeypatch):
    user = begin()
    plan = free_space.nospace_plan

    def never_the_last(*arguments, **options):
        return replace(plan(*arguments, **options), continues=True)

    with monkeypatch.context() as patch:
        patch.setattr(free_space, "nospace_plan", never_the_last)
        result = user.type("recover nospace")
    assert result.code == StalePlanError.exit_code, result.text
    assert "not finished after 11 plans" in result.text
    assert user.type("recover nospace").code == 0
