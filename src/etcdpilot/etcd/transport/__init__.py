"""Gets a call to a member and its answer back: TCP, TLS, gRPC, logins and retries."""
