"""What commands report: status, diagnosis, health and measurements."""
