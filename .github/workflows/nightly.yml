# The tests that take too long for CI.
name: Nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  test:
    strategy:
      fail-fast: false
      matrix:
        command:
          - scripts/test extended -k test_kubernetes.py
          - scripts/test extended -k test_systemd.py
          - scripts/test extended -k 'not test_kubernetes.py and not test_systemd.py'
          - scripts/test faults -m extended
          - APUS_IDLE=10000 scripts/test system -k test_idle_connections
          - scripts/faults
          - scripts/procedures
          - scripts/procedures --seeds "${GITHUB_RUN_NUMBER}000..${GITHUB_RUN_NUMBER}299"
          - scripts/places --seeds "${GITHUB_RUN_NUMBER}00..${GITHUB_RUN_NUMBER}99"
          - >-
            scripts/build simulate &&
            printf '%s\n' core member backup autopilot | xargs -I LAYER .build/release/simulate --layer LAYER
            --seeds "${GITHUB_RUN_NUMBER}00000..${GITHUB_RUN_NUMBER}99999" --jobs 4 --limit 1200
          - scripts/sanitize address
          - scripts/sanitize thread
          - scripts/sanitize cluster
    runs-on: ubuntu-latest
    timeout-minutes: 240
    env:
      APUS_DISPOSABLE_HOST: "1"
    container:
      image: swift:6.3-bookworm
      # Tests create namespaces, mount file systems and run containers. The init process reaps orphaned members.
      options: --privileged --init
    steps:
      - uses: actions/checkout@v4
        with:
          # The upgrade test builds the last release from the history.
          fetch-depth: 0
      - uses: ./.github/actions/prepare
      - run: ${{ matrix.command }}
