"""The code of `lab/bin/mutants`."""
