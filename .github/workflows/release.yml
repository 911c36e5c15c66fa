name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: write

jobs:
  packages:
    # The packages need at least the glibc of this system, which is older than that of Debian 12.
    runs-on: ubuntu-22.04
    timeout-minutes: 90
    env:
      # src/code_order.ld lists the symbols of this compiler. Run `tests/deploy/run release` before you change it.
      RUSTUP_TOOLCHAIN: 1.95.0
    steps:
      - uses: actions/checkout@v4
      - name: Check that the tag names the version
        run: grep -qxF "version = \"${GITHUB_REF_NAME#v}\"" Cargo.toml
      - run: sudo apt-get update && sudo apt-get install -y gcc-aarch64-linux-gnu qemu-user
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal --target aarch64-unknown-linux-gnu
      - run: deploy/debian/build amd64 arm64
      - run: deploy/image/build amd64 arm64
      - run: helm package deploy/helm/tidemark --destination target/packages
      - name: Try the image under Docker, and the package under systemd
        run: |
          docker compose -f deploy/compose/single.yaml up --wait
          docker compose -f deploy/compose/single.yaml down --volumes
          sudo apt-get install -y ./target/packages/tidemark_*_amd64.deb
          tidemark produce greetings hello
      - name: Draft the release
        working-directory: target/packages
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          sha256sum tidemark* > SHA256SUMS
          gh release create "$GITHUB_REF_NAME" --draft --notes-file ../../CHANGELOG.md ./*
