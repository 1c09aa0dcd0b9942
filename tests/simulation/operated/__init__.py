"""Random sequences with the real rounds of the operator: `lab/simulate --operator`."""
