import pytest

from lab.generators.simulate.site import open_site
from lab.generators.simulate.user import User
from lab.generators.simulate.variants import Variant


@pytest.fixture
def site():
    """For one test only, because it replaces the time and the sockets of the whole process."""
    with open_site() as opened:
        yield opened


@pytest.fixture
def begin(site):
    """`begin(auth=True)` returns the user of a healthy cluster of this variant."""

    def begin(**variant):
        site.begin(Variant(**variant), 1)
        return User(site)

    return begin
