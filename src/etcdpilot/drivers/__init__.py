"""The half of each platform that does I/O: observes and changes one member."""
