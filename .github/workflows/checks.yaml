name: Checks

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "43 2 * * *"
  workflow_call:

permissions:
  contents: read

concurrency:
  group: checks-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  lint:
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v5
        with: {persist-credentials: false}
      - uses: ./.github/actions/rust
        with: {packages: libfuse3-dev pkg-config shellcheck}
      - uses: ./.github/actions/test-languages
      - run: make lint JOBS=4

  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v5
        with: {persist-credentials: false}
      - uses: ./.github/actions/rust
        with: {packages: e2fsprogs fuse3 iproute2 kcat libfuse3-dev nftables pkg-config xfsprogs}
      - uses: ./.github/actions/test-languages
      # As root, because the tests with network namespaces, cgroups and failing disks are skipped otherwise.
      - run: sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" make "$TARGET" JOBS=4
        env:
          # The long variants run every night, and before a release.
          TARGET: ${{ (github.event_name == 'schedule' || github.ref_type == 'tag') && 'test-long' || 'test' }}
      - name: Let the cache read what root has built
        run: sudo chown -R "$USER" target "$HOME/.cargo"

  e2e:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v5
        with: {persist-credentials: false}
      - uses: ./.github/actions/rust
        with: {packages: buildah}
      - uses: helm/kind-action@v1
        with: {cluster_name: kind}
      - run: KUBECONFIG="$HOME/.kube/config" make e2e

  macos:
    runs-on: macos-15
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v5
        with: {persist-credentials: false}
      - uses: ./.github/actions/rust
      - run: cargo build --locked -p chronik-broker -p kubectl-chronik
      - name: Unit tests of the broker
        run: >-
          cargo test --locked --workspace --lib --bins
          --exclude chronik-operator --exclude chronik-tests --exclude chronik-k8s-tests
      - name: Kill and restart a node
        run: cargo test --locked -p chronik-tests --test process portable_io
