name: Lab
description: Prepares releases of etcd and the images of the test hosts, from the cache if their recipes are unchanged.
runs:
  using: composite
  steps:
    # The newest releases of etcd are built from their Go modules.
    - uses: actions/setup-go@v5
      with: {go-version: stable, cache: false}
    # The programs of Kubernetes come from conda-forge.
    - uses: mamba-org/setup-micromamba@v2
    # Timers refuse programs that another user can change, as in the runner's home and in its /opt.
    # Python must also run in the test hosts, whose glibc is older than the runner's.
    - run: |
        sudo cp -r "$GITHUB_WORKSPACE" /srv/etcdpilot
        sudo install -D "$(command -v micromamba)" /srv/tools/micromamba
        sudo ln -s "$(command -v go)" /srv/tools/go
        sudo -H /srv/tools/micromamba create --yes --quiet --prefix /srv/python --channel conda-forge python=3.15
        sudo chmod -R go-w /srv/etcdpilot /srv/python
      shell: bash
    # The images have files of several owners, which only an archive made by root keeps.
    - id: cache
      uses: actions/cache/restore@v4
      with:
        path: ${{ runner.temp }}/lab.tar
        key: lab-${{ runner.environment }}-${{ runner.arch }}-${{ hashFiles('lab/hosts/base.py', 'lab/hosts/*_image.py', 'lab/hosts/host_packages.py', 'lab/hosts/etcd_binaries.py', 'lab/hosts/kubernetes/**') }}
    - if: steps.cache.outputs.cache-hit == 'true'
      run: sudo tar --numeric-owner --xattrs -C /root -xf "$RUNNER_TEMP/lab.tar"
      shell: bash
    - run: .github/actions/lab/make -j 2 lab
      shell: bash
    - if: steps.cache.outputs.cache-hit != 'true'
      run: sudo tar --numeric-owner --xattrs -C /root -cf "$RUNNER_TEMP/lab.tar" .cache/etcdpilot-lab
      shell: bash
    - if: steps.cache.outputs.cache-hit != 'true'
      uses: actions/cache/save@v4
      with:
        path: ${{ runner.temp }}/lab.tar
        key: ${{ steps.cache.outputs.cache-primary-key }}
