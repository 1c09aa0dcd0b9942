import pytest

from lab.generators.simulate.operated.installation import operated_site, owner_of
from lab.generators.simulate.variants import Variant


@pytest.fixture
def site(workplace):
    with operated_site(workplace) as opened:
        yield opened


@pytest.fixture
def owner(site):
    """Each round of this owner's operator is judged."""
    return owner_of(site, Variant(in_pods=True))
