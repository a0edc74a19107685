name: Release

on:
  push:
    tags: ["v*"]
  release:
    types: [published]

permissions:
  contents: read

jobs:
  build:
    if: github.event_name == 'push'
    # Without arm64, the draft has the other downloads, and a person decides whether to publish it.
    continue-on-error: ${{ matrix.architecture == 'aarch64' }}
    strategy:
      fail-fast: false
      matrix:
        include:
          - {architecture: x86_64, runner: ubuntu-24.04, tests: .ci/run}
          # The instruction counts and some programs of the whole run exist only for x86-64.
          - {architecture: aarch64, runner: ubuntu-24.04-arm, tests: scripts/test unit && scripts/test simulation}
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 180
    container:
      image: swift:6.3-bookworm
      # The tests and the build of the image create namespaces and mount file systems.
      options: --privileged --init
    steps:
      - uses: actions/checkout@v4
      - uses: ./.github/actions/prepare
      # The tarball contains this system's libraries, so they need their security updates.
      - run: apt-get update && apt-get upgrade --yes
      - run: packaging/build-release "$GITHUB_REF_NAME" release
      - run: ${{ matrix.tests }}
      - name: Test the programs that were optimised at link time
        if: matrix.architecture == 'x86_64'
        run: |
          export APUS_BUILD=$PWD/.build-lto/release
          scripts/test
          scripts/test conformance
          scripts/test extended -k 'test_tarball.py or test_etcd_shape.py'
      - uses: ./.github/actions/try-tarball
        timeout-minutes: 3
        with:
          folder: release
      - uses: actions/upload-artifact@v4
        with:
          name: ${{ matrix.architecture }}
          path: release
          if-no-files-found: error

  draft:
    needs: build
    runs-on: ubuntu-latest
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@v4
      - uses: actions/download-artifact@v4
        with:
          path: built
      - name: Collect the files and the notes
        run: |
          mkdir release
          for folder in built/*; do
            (cd "$folder" && sha256sum --check SHA256SUMS)
            cp "$folder"/{apus,etcd}* release
          done
          (cd release && sha256sum apus* etcd* >SHA256SUMS)
          awk -v version="${GITHUB_REF_NAME#v}" '/^## / { inside = $2 == version; next } inside' CHANGELOG.md >notes.md
          test -s notes.md
      - run: gh release create "$GITHUB_REF_NAME" --verify-tag --draft --notes-file notes.md release/*
        env:
          GH_TOKEN: ${{ github.token }}

  # A pushed image cannot be taken back, so this waits until a person has published the draft.
  image:
    if: github.event_name == 'release'
    runs-on: ubuntu-latest
    permissions:
      contents: read
      packages: write
    steps:
      - run: gh release download "$GITHUB_REF_NAME" --repo "$GITHUB_REPOSITORY" --pattern '*-image.tar' --pattern SHA256SUMS
        env:
          GH_TOKEN: ${{ github.token }}
      - run: sha256sum --check --ignore-missing SHA256SUMS
      - name: Push all architectures of each image under one tag
        env:
          IMAGE: ${{ vars.IMAGE }}
          REGISTRY_USER: ${{ vars.REGISTRY_USER || github.actor }}
          REGISTRY_TOKEN: ${{ secrets.REGISTRY_TOKEN || github.token }}
        run: |
          : "${IMAGE:?set the repository variable IMAGE to REGISTRY/OWNER/NAME}"
          printenv REGISTRY_TOKEN | docker login --username "$REGISTRY_USER" --password-stdin "${IMAGE%%/*}"
          for file in apus-*-x86_64-image.tar; do
            tag=${file#apus-}
            tag=${tag%-x86_64-image.tar}
            pushed=()
            for architecture in x86_64 aarch64; do
              [ -e "apus-$tag-$architecture-image.tar" ] || continue
              pushed+=("$IMAGE:$tag-$architecture")
              docker load --input "apus-$tag-$architecture-image.tar"
              docker tag "apus:$tag" "$IMAGE:$tag-$architecture"
              docker push "$IMAGE:$tag-$architecture"
            done
            docker buildx imagetools create --tag "$IMAGE:$tag" "${pushed[@]}"
          done
