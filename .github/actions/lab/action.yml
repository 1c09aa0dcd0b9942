name: Lab
description: Prepares releases of etcd and the images of the test hosts, from the cache if their recipes are unchanged.
runs:
  using: composite
  steps:
    - uses: actions/setup-python@v5
      with: {python-version: "3.13"}
    # The programs of Kubernetes come from conda-forge.
    - uses: mamba-org/setup-micromamba@v2
    # The images have files of several owners, which only an archive made by root keeps.
    - id: cache
      uses: actions/cache/restore@v4
      with:
        path: ${{ runner.temp }}/lab.tar
        key: lab-${{ runner.arch }}-${{ hashFiles('lab/base.py', 'lab/etcd_binaries.py', 'lab/kubernetes/**') }}
    - if: steps.cache.outputs.cache-hit == 'true'
      run: sudo tar --numeric-owner --xattrs -C /root -xf "$RUNNER_TEMP/lab.tar"
      shell: bash
    - run: sudo -H env "PATH=$PATH" ETCDPILOT_LAB=must make -j 2 lab
      shell: bash
    - if: steps.cache.outputs.cache-hit != 'true'
      run: sudo tar --numeric-owner --xattrs -C /root -cf "$RUNNER_TEMP/lab.tar" .cache/etcdpilot-lab
      shell: bash
    - if: steps.cache.outputs.cache-hit != 'true'
      uses: actions/cache/save@v4
      with:
        path: ${{ runner.temp }}/lab.tar
        key: ${{ steps.cache.outputs.cache-primary-key }}
