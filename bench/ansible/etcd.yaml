# Starts a cluster with Ansible, as a careful user would do it: the certificates already exist, and one play works on all hosts at
# the same time. `payload` is a directory with all files of a host, at their later paths. `python -m bench.apply --ansible` measures this.
- hosts: etcd
  gather_facts: false
  become: true
  tasks:
    - name: Create the user
      ansible.builtin.user: {name: etcd, system: true, shell: /usr/sbin/nologin, home: /, create_home: false}

    - name: Copy the programs
      ansible.builtin.copy:
        src: "{{ payload }}/usr/local/libexec/etcdpilot/etcd-{{ version }}/"
        dest: "/usr/local/libexec/etcdpilot/etcd-{{ version }}/"
        mode: "0755"

    - name: Link the programs
      ansible.builtin.file:
        src: "/usr/local/libexec/etcdpilot/etcd-{{ version }}/{{ item }}"
        dest: "/usr/local/bin/{{ item }}"
        state: link
      loop: [etcd, etcdctl, etcdutl]

    - name: Copy certificates and keys
      ansible.builtin.copy: {src: "{{ payload }}/etc/etcd/tls/", dest: /etc/etcd/tls/, owner: etcd, group: etcd, mode: "0600"}

    - name: Copy guard.sh and the environment file
      ansible.builtin.copy: {src: "{{ payload }}/etc/etcd/{{ item }}", dest: "/etc/etcd/{{ item }}", mode: "0755"}
      loop: [guard.sh, etcd.env]

    - name: Create the data directory
      ansible.builtin.file: {path: /var/lib/etcd, state: directory, owner: etcd, group: etcd, mode: "0700"}

    - name: Copy the unit
      ansible.builtin.copy:
        src: "{{ payload }}/etc/systemd/system/etcd.service"
        dest: /etc/systemd/system/etcd.service
        mode: "0644"

    - name: Start etcd, now and at every boot
      ansible.builtin.systemd_service: {name: etcd, enabled: true, state: started, daemon_reload: true}
