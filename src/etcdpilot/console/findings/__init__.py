"""Shows what `status`, `doctor` and `explain` have found."""
