name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

jobs:
  test:
    runs-on: ubuntu-latest
    timeout-minutes: 90
    container:
      image: swift:6.3-bookworm
      # Tests create namespaces, mount file systems and run containers. The init process reaps orphaned members.
      options: --privileged --init
    steps:
      - uses: actions/checkout@v4
      - uses: ./.github/actions/prepare
      - run: .ci/run

  portability:
    strategy:
      fail-fast: false
      matrix:
        include:
          - {runner: ubuntu-24.04, image: "swift:6.2-bookworm"}
          - {runner: ubuntu-24.04, image: "swift:bookworm"}
          - {runner: ubuntu-24.04-arm, image: "swift:6.3-bookworm"}
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 90
    container:
      image: ${{ matrix.image }}
      options: --init
    steps:
      - uses: actions/checkout@v4
      - uses: ./.github/actions/prepare
      # The linters are left out, because each release of Swift formats a little differently.
      - run: packaging/build-tarball
      - uses: ./.github/actions/try-tarball
        timeout-minutes: 3
        with:
          folder: .build/packages
      # These use the toolchain's default build system, which the scripts do not.
      - run: swift build && swift test
