name: Prepare
description: Lets git read the checkout, and installs micromamba, which provides Helm and Kubernetes

runs:
  using: composite
  steps:
    - shell: bash
      run: |
        git config --global --add safe.directory "$GITHUB_WORKSPACE"
        scripts/support/install-packages bzip2 curl iproute2 python3 python3-venv
    - uses: mamba-org/setup-micromamba@v2
      with:
        micromamba-binary-path: /usr/local/bin/micromamba
        init-shell: none
