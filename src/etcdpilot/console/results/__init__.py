"""The output of the other commands, one file per subject."""
