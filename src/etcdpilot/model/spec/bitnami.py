"""What the start scripts of Bitnami's image do with a member, in pods and containers alike."""

SCRIPTS = "bitnami/scripts/etcd/"
SIGNS = frozenset({"ETCD_ON_K8S", "BITNAMI_DEBUG"})  # variables of its chart
# The scripts write the variables into this file, so those count too.
CONFIG_FILES = ("/opt/bitnami/etcd/conf/etcd.yaml", "/opt/bitnami/etcd/conf/etcd.conf.yml")
DATA = "/bitnami/etcd/data"  # they ignore the user's ETCD_DATA_DIR
DEFAULTS = {"listen-client-urls": "http://0.0.0.0:2379"}
