# Starts a cluster with Ansible, as a careful user would do it: the certificates already exist, and one play works on all hosts at
# the same time. `payload` is a directory with all files of a host, at their later paths. `python -m bench.apply` measures this.
- hosts: etcd
  vars:
    mitogen_ssh_compression: false
  tasks:
    - name: Create the user
      ansible.builtin.user: {name: etcd, system: true, shell: /usr/sbin/nologin, home: /, create_home: false}

    - name: Copy the programs
      ansible.builtin.copy:
        src: "{{ payload }}/usr/local/libexec/etcdpilot/etcd-{{ version }}/{{ item }}"
        dest: "/usr/local/libexec/etcdpilot/etcd-{{ version }}/"
        mode: "0755"
      loop: [etcd, etcdctl, etcdutl]

    - name: Link the programs
      ansible.builtin.file:
        src: "/usr/local/libexec/etcdpilot/etcd-{{ version }}/{{ item }}"
        dest: "/usr/local/bin/{{ item }}"
        state: link
      loop: [etcd, etcdctl, etcdutl]

    - name: Copy certificates and keys
      ansible.builtin.copy: {src: "{{ payload }}/etc/etcd/tls/", dest: /etc/etcd/tls/, owner: etcd, group: etcd, mode: "0600"}

    - name: Copy guard.sh and the environment file
      ansible.builtin.copy: {src: "{{ payload }}/etc/etcd/{{ item.name }}", dest: "/etc/etcd/{{ item.name }}", mode: "{{ item.mode }}"}
      loop: [{name: guard.sh, mode: "0755"}, {name: etcd.env, mode: "0644"}]

    - name: Create the data directory
      ansible.builtin.file: {path: /var/lib/etcd, state: directory, owner: etcd, group: etcd, mode: "0700"}

    - name: Copy the unit
      ansible.builtin.copy:
        src: "{{ payload }}/etc/systemd/system/etcd.service"
        dest: /etc/systemd/system/etcd.service
        mode: "0644"
      register: unit

    - name: Start etcd, now and at every boot
      ansible.builtin.systemd_service: {name: etcd, enabled: true, state: started, daemon_reload: "{{ unit.changed }}"}
