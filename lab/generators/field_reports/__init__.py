"""Emergencies from public reports, recreated with real etcd. `lab/bin/field-reports` runs them."""
