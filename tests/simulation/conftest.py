import pytest

from tests.simulation.site import open_site
from tests.simulation.user import User
from tests.simulation.variants import Variant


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
