"""Plants known defects, which the tests must catch."""
