"""Emergencies from public reports, recreated with real etcd. `lab/field-reports` runs them."""
