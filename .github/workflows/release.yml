name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

env:
  REGISTRY: ${{ vars.REGISTRY }}
  WEAVE_MAINTAINER: ${{ vars.MAINTAINER }}

jobs:
  build:
    name: Build, and run on arm64
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    # An exact version of Rust, so that others can build the same bytes.
    container: rust:1.100.1-bookworm
    steps:
      - uses: actions/checkout@v4
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - name: Compare the tag with the version
        run: grep --line-regexp --fixed-strings "version = \"${GITHUB_REF_NAME#v}\"" Cargo.toml
      - run: cargo xtask release --registry "${REGISTRY:?set this variable, as docs/releasing.md describes}"
      - uses: actions/upload-artifact@v4
        with:
          name: release
          path: target/publish

  # A job of its own: build scripts of dependencies must not run with these permissions.
  publish:
    name: Sign and publish
    needs: build
    runs-on: ubuntu-24.04
    permissions:
      contents: write
      id-token: write
    steps:
      - uses: actions/checkout@v4
      - uses: actions/download-artifact@v4
        with:
          name: release
          path: target/publish
      - uses: sigstore/cosign-installer@v4.0.0
        with:
          cosign-release: v3.0.4
      - name: Log in to the registry
        env:
          USERNAME: ${{ vars.REGISTRY_USER }}
          PASSWORD: ${{ secrets.REGISTRY_PASSWORD }}
        run: printenv PASSWORD | docker login --username "$USERNAME" --password-stdin "${REGISTRY%%/*}"
      - run: packaging/publish.sh target/publish "$REGISTRY"
      - run: gh release create "$GITHUB_REF_NAME" --verify-tag --notes-from-tag target/publish/*
        env:
          GH_TOKEN: ${{ github.token }}
