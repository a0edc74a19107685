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
        part: [faults, extended, proxy, upgrade, helm, systemd, production, procedures, seeds, simulation, fuzz, soak, thread, address, mutants]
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
      - run: scripts/test release ${{ matrix.part }}
