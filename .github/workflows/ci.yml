# The README's two commands on Ubuntu, and the release of a tag. actionlint accepts this workflow,
# but it has not run on GitHub yet.
name: CI

on:
  push:
    branches: [main]
    tags: ["v*"]
  pull_request:

permissions:
  contents: read

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v5
      - run: rustup update --no-self-update stable
      - run: make test

  demo:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v5
      - name: Make room for the nodes
        run: sudo rm -rf /usr/local/lib/android /usr/share/dotnet
      - run: rustup update --no-self-update stable
      - name: Create a cluster from the published packages and images
        run: make demo DEMO_SOURCE=published
      - name: Diagnose it
        run: |
          # shellcheck source=/dev/null
          source /var/lib/quorate-lab/env
          quorate doctor --probe
      - if: always()
        run: make demo-down

  release:
    if: github.ref_type == 'tag'
    needs: [test, demo]
    runs-on: ubuntu-24.04
    # Programs that are linked on Ubuntu 24.04 need a newer C library than the packages ask for.
    container: rust:1-bookworm
    defaults:
      run:
        shell: bash
    timeout-minutes: 240
    # This environment needs the secret RELEASE_KEY: an armored RSA key of gpg without a passphrase.
    environment: release
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Compare the tag with the version
        run: grep -xF "version = \"${GITHUB_REF_NAME#v}\"" Cargo.toml
      - uses: actions/setup-go@v6
        with:
          go-version: "1.27"
          cache: false
      - name: Install the compilers and the tools for repositories
        run: |
          git config --global --add safe.directory "$PWD"
          rustup target add aarch64-unknown-linux-gnu aarch64-apple-darwin
          apt-get update
          apt-get install --yes apt-utils createrepo-c gcc-aarch64-linux-gnu gh jq python3-pip
      - name: Import the signing key
        env:
          RELEASE_KEY: ${{ secrets.RELEASE_KEY }}
        run: printenv RELEASE_KEY | gpg --batch --import
      - name: Build and sign the release
        run: |
          make release KEY="$(gpg --list-secret-keys --with-colons | awk -F : '$1 == "fpr" && !found++ { print $10 }')"
      # The archive has the repositories for apt and dnf, which any web server can offer.
      - name: Draft the release
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          tar --create --file target/repositories.tar --directory target/dist .
          gh release create "$GITHUB_REF_NAME" --draft --verify-tag --notes 'CHANGELOG.md lists the changes.' \
            target/repositories.tar target/dist/{*.tar.gz,deb/*.deb,rpm/*.rpm,SHA256SUMS*,quorate.asc}
