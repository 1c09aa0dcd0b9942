"""Sample files, which tests read and the fuzzer damages."""
