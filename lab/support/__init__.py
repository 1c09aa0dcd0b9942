"""Tools for tests, generators and benchmarks that need no test hosts."""
