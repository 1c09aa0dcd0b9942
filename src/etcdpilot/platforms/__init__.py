"""The half of each platform that needs no I/O: how members run, for planning and diagnosis."""
