"""A host in a folder, with the files that /proc has for its processes."""

from etcdpilot.hosts.foreign.this_machine import LocalMachine
from etcdpilot.model.spec.managers import Manager
from etcdpilot.model.state.installed import InstalledMember, LogSource
from etcdpilot.model.state.observation import Process

USERS = {"root": 0, "etcd": 999, "clerk": 1001}


class FakeMachine(LocalMachine):
    name, is_remote = "node", True

    def __init__(self, root):
        super().__init__(str(root))
        self.root, self.outputs = root, {}
        self.write("/etc/passwd", "".join(f"{name}:x:{uid}:\n" for name, uid in USERS.items()))

    def ask(self, doing, script, *arguments):
        return next((text for x, text in self.outputs.items() if x in script), "").encode()

    def place(self, path):
        file = self.root / path.lstrip("/")
        file.parent.mkdir(parents=True, exist_ok=True)
        return file

    def write(self, path, text):
        self.place(path).write_text(text)

    def unit(self, name, command, *lines):
        text = "\n".join(("[Service]", f"ExecStart={command}", *lines, ""))
        self.write(f"/etc/systemd/system/{name}.service", text)

    def start(
        self, words, *, pid=70, parent=1, user="root", unit="ssh.service", variables=(), **links
    ):
        """Add a process. `links` may name its `exe`, its `directory` and its `data`."""
        name = words[0].rpartition("/")[2]
        texts = {
            "comm": f"{name}\n",
            "stat": f"{pid} ({name}) S {parent} 0\n",
            "status": "Uid:" + f"\t{USERS[user]}" * 4 + "\n",
            "cgroup": f"0::/system.slice/{unit}\n",
            "cmdline": "\0".join((*words, "")),
            "environ": "".join(f"{key}={value}\0" for key, value in dict(variables).items()),
        }
        for file, text in texts.items():
            self.write(f"/proc/{pid}/{file}", text)
        targets = {
            "root": "/",
            "exe": links.get("exe", words[0]),
            "cwd": links.get("directory", "/"),
            "fd/2": "/srv/etcd.log",
            "fd/9": f"{links['data']}/member/snap/db" if "data" in links else "/dev/null",
        }
        for file, target in targets.items():
            self.place(f"/proc/{pid}/{file}").symlink_to(target)


def adoptable(login, unit, user, data, options, *, runs=True):
    return InstalledMember(
        *(unit, {**options, "data-dir": data}, Manager(unit), LogSource(unit), None),
        user=user,
        login=login,
        process=Process(70, "/bin/etcd", (), ()) if runs else None,
    )
