"""Random sequences with the real rounds of the operator: `lab/bin/simulate --operator`."""
