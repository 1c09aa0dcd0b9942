"""The loop of `repair`, its questions and its report."""
