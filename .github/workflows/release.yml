name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: write

jobs:
  packages:
    runs-on: ubuntu-24.04
    timeout-minutes: 330
    env:
      # Run `tests/deploy/run release` before you change the compiler.
      RUSTUP_TOOLCHAIN: 1.100.1
    steps:
      - uses: actions/checkout@v4
      - name: Check that the tag names the version
        run: grep -qxF "version = \"${GITHUB_REF_NAME#v}\"" Cargo.toml
      - run: sudo apt-get update && sudo apt-get install -y gcc-aarch64-linux-gnu gcc-arm-linux-gnueabihf qemu-user musl-tools libdeflate-tools
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal --target aarch64-unknown-linux-gnu,armv7-unknown-linux-gnueabihf,x86_64-unknown-linux-musl
      # A package needs the glibc of the system that has built it, and the runner's is too new for Debian 12.
      - name: Build the packages on Debian 12
        run: |
          mkdir -p target/packages
          docker run --rm -v "$PWD:/source" -w /source -e CARGO_TARGET_DIR=/build -e OUTPUT=/source/target/packages \
            -e RUSTUP_TOOLCHAIN "rust:$RUSTUP_TOOLCHAIN-bookworm" sh -ec '
              apt-get update && apt-get install -y gcc-aarch64-linux-gnu gcc-arm-linux-gnueabihf qemu-user
              rustup target add aarch64-unknown-linux-gnu armv7-unknown-linux-gnueabihf
              git config --global safe.directory /source
              deploy/debian/build amd64 arm64 armhf'
      - run: deploy/image/build amd64 arm64 armhf
      - run: deploy/static/build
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
