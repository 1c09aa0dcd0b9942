"""The stories and the judge that `lab/bin/simulate` and `lab/bin/sequences` share for --regret."""
