"""Makes a sound snapshot from the intact pages of a database and from its WAL."""
