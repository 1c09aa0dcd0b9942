"""What is built from several calls: locks, elections, mirrors and registrations."""
