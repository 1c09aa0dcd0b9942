"""The code of `lab/mutants`."""
