"""The steps that lead from the observed state to the desired one, by subject."""
