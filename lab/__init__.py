"""What tests and benchmarks run on: see README.md."""
