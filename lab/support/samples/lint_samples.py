"""Files for `lint` in many shapes. The only mistake of each is `heartbeat-intervl`."""

from __future__ import annotations

FLAGS = "--name a --data-dir /data --heartbeat-intervl 100"
URLS = "--listen-client-urls=http://0.0.0.0:2379 --advertise-client-urls=http://a:2379"
VARIABLES = "ETCD_NAME=a\nETCD_DATA_DIR=/data\nETCD_HEARTBEAT_INTERVL=100\n"
IMAGE = "registry.invalid/etcd:v3.5.21"
SERVICE = f"services:\n  web:\n    image: web\n  store:\n    image: {IMAGE}\n"
POD = f"""\
apiVersion: apps/v1
kind: StatefulSet
spec:
  template:
    spec:
      containers:
      - name: etcd
        image: {IMAGE}
"""

# What is special about it: its name, and its text.
SAMPLES = {
    "a unit": ("etcd.service", f"[Service]\nExecStart=/usr/bin/etcd {FLAGS} \\\n  {URLS}\n"),
    "a comment between continued lines": (
        "etcd.service",
        f"[Service]\nExecStart=/usr/bin/etcd \\\n# was: --debug\n  {FLAGS}\nRestart=on-failure\n",
    ),
    "an indented unit": ("etcd.service", f"  [Service]\n  ExecStart = /usr/bin/etcd {FLAGS}\n"),
    "a unit with a shell": (
        "etcd.service",
        f"[Service]\nExecStart=/bin/bash -ec 'GOMAXPROCS=2 exec /usr/bin/etcd {FLAGS}'\n",
    ),
    "a unit with a container": (
        "etcd.service",
        f"[Service]\nExecStart=/usr/bin/podman run --rm --name etcd -v /d:/data {IMAGE} etcd {FLAGS}\n",
    ),
    "a drop-in": ("override.conf", "[Service]\nEnvironment=ETCD_HEARTBEAT_INTERVL=100\n"),
    "a template of a unit": (
        "etcd.service.j2",
        "[Service]\nExecStart={{ bin }}/etcd --name {{ host | lower }} \\\n{% if new %}\n"
        "  --initial-cluster-state new \\\n{% else %}\n  --initial-cluster-state existing \\\n"
        "{% endif %}\n  --heartbeat-intervl 100\nRestart=on-failure\n",
    ),
    "variables": ("etcd.env", VARIABLES),
    "variables below headers": ("etcd.env", f"[member]\n; old\n{VARIABLES}[cluster]\n"),
    "variables without a known file name": ("settings", f"#[member]\n\n[member]\n{VARIABLES}"),
    "spaces around the equals sign": ("etcd.env", VARIABLES.replace("=", " = ")),
    "a value in several lines": ("etcd.env", f'ETCD_CORS="http://a:1,\\\nhttp://b:1"\n{VARIABLES}'),
    "flags in a variable": ("etcd.env", f'ETCD_OPTS="{FLAGS}"\n'),
    "a template of variables": (
        "etcd.env.j2",
        "{# one member #}\nETCD_NAME={{ member }}\n"
        "ETCD_INITIAL_CLUSTER_STATE={% if new %}new{% else %}existing{% endif %}\n"
        "{% for key, value in more.items() %}\n{{ key }}={{ value }}\n{% endfor %}\n"
        "{% if fast %}\nETCD_HEARTBEAT_INTERVL=50\n{% endif %}\n",
    ),
    "a template of Puppet": ("etcd.conf.erb", VARIABLES.replace("=a", "=<%= @name %>")),
    "a script": ("start.sh", f"#!/bin/sh\nset -e\nexec etcd {FLAGS} \\\n  {URLS} >log 2>&1\n"),
    "a program in a variable": ("start.sh", f'ETCD=/opt/etcd\n"$ETCD" {FLAGS}\n'),
    "a start in a condition": ("start.sh", f"if true; then nohup etcd {FLAGS} & fi\n"),
    "exported variables": (
        "start.sh",
        "#!/bin/sh\n" + VARIABLES.replace("ETCD_", "export ETCD_") + "exec etcd\n",
    ),
    "a script that writes a unit": (
        "install.sh",
        f"cat > etcd.service <<EOF\n[Service]\nExecStart=/usr/bin/etcd \\\\\n  {FLAGS}\nEOF\n"
        "etcdctl --endpoints=http://a:2379 member list\n",
    ),
    "docker run": ("start.sh", f"docker run -d -p 2379:2379 --name=etcd {IMAGE} \\\n  {FLAGS}\n"),
    "docker run with variables": (
        "start.sh",
        f"sudo docker run -e ETCD_NAME=a --env=ETCD_HEARTBEAT_INTERVL=100 {IMAGE}\n",
    ),
    "a Procfile": ("Procfile", f"# one member\netcd1: bin/etcd {FLAGS}\n"),
    "a configuration file": ("etcd.yml", "---\nname: a\ndata-dir: /data\nheartbeat-intervl: 100\n"),
    "an indented configuration file": (
        "etcd.yml",
        "  name: a\n  data-dir: /data\n  heartbeat-intervl: 100\n",
    ),
    "a configuration file in JSON": (
        "etcd.json",
        '{"name": "a", "data-dir": "/data",\n "heartbeat-intervl": 100}\n',
    ),
    "Compose with a list": (
        "compose.yml",
        f"{SERVICE}    command:\n      - etcd\n      - --name=a\n      - --heartbeat-intervl=100\n",
    ),
    "Compose with a folded text": (
        "compose.yml",
        f"version: '3'\n{SERVICE}    command: >\n      /usr/local/bin/etcd\n      {FLAGS}\n      {URLS}\n",
    ),
    "Compose with an entrypoint": (
        "compose.yml",
        f'{SERVICE}    entrypoint: /usr/local/bin/etcd\n    command: "{FLAGS}"\n',
    ),
    "Compose with a map of variables": (
        "compose.yml",
        f"{SERVICE}    environment:\n      ETCD_NAME: ${{NAME}}\n      ETCD_HEARTBEAT_INTERVL: 100\n",
    ),
    "Compose with a list of variables": (
        "compose.yml",
        f'{SERVICE}    environment:\n      - ETCD_NAME\n      - "ETCD_HEARTBEAT_INTERVL=100"\n',
    ),
    "Compose with merged variables": (
        "compose.yml",
        f"x-all: &all\n  ETCD_HEARTBEAT_INTERVL: '100'\n{SERVICE}    environment:\n"
        "      <<: *all\n      ETCD_NAME: a\n",
    ),
    "a pod with a script": (
        "etcd.yaml",
        f"{POD}        command:\n        - /bin/sh\n        - -ec\n        - |\n"
        f"          NAME=$(hostname)\n          exec etcd \\\n            {FLAGS}\n"
        "        volumeMounts: [{name: data, mountPath: /data}]\n",
    ),
    "a pod with only arguments": ("etcd.yaml", f"{POD}        args: [--heartbeat-intervl=100]\n"),
    "a pod with only variables": (
        "etcd.yaml",
        f"{POD}        env:\n        - name: ETCD_NAME\n          valueFrom: {{fieldRef: {{}}}}\n"
        "        - name: ETCD_HEARTBEAT_INTERVL\n          value: '100'\n",
    ),
    "a template of Helm": (
        "etcd.yaml",
        f"{{{{- if .Values.enabled }}}}\n{POD}        command:\n        - etcd\n"
        "        - --name={{ .Release.Name }}\n        {{- toYaml .Values.more | nindent 8 }}\n"
        "        - --heartbeat-intervl=100\n{{- end }}\n",
    ),
    "a guide": (
        "guide.md",
        f"Start it:\n\n```sh\n$ sudo etcd {FLAGS}\n$ etcdctl get a\n```\n\n"
        '```json\n{"CN": "a", "hosts": ["a"], "names": [{"C": "US"}]}\n```\n',
    ),
}
