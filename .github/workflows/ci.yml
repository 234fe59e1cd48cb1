# Runs the scripts that developers run: .ci/run for each change, .ci/long every night.
name: CI
on:
  push:
  pull_request:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:
permissions:
  contents: read
jobs:
  ci:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    env:
      TIER: ${{ (github.event_name == 'schedule' || github.event_name == 'workflow_dispatch') && 'long' || 'run' }}
      # The rust-version of Cargo.toml. It takes precedence over rust-toolchain.toml.
      RUSTUP_TOOLCHAIN: "1.95"
      # A check that cannot run fails the job.
      HEARSAY_CI_STRICT: "1"
      CARGO_INCREMENTAL: "0"
    steps:
      - uses: actions/checkout@v5
        with:
          # .ci/long builds released commits.
          fetch-depth: 0
      - uses: actions/cache@v5
        with:
          path: |
            ~/.cargo/registry
            target
          key: cargo-${{ env.TIER }}-${{ env.RUSTUP_TOOLCHAIN }}-${{ hashFiles('Cargo.lock') }}
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal --component clippy,rustfmt
      - if: env.TIER == 'long'
        run: >-
          rustup target add aarch64-apple-darwin x86_64-pc-windows-msvc armv7-unknown-linux-gnueabihf
          thumbv7em-none-eabihf
      - name: Run the checks as root, for macvlan, network namespaces and hosts with systemd
        run: |
          git config --global --add safe.directory '*'
          sudo --preserve-env env -u XDG_RUNTIME_DIR "PATH=$PATH" "HOME=$HOME" ".ci/$TIER"
      - name: Return the files to the user who saves the cache
        if: always()
        run: sudo chown -R "$(id -u):$(id -g)" . ~/.cargo
  portable:
    strategy:
      fail-fast: false
      matrix:
        system: [macos-latest, windows-latest]
    runs-on: ${{ matrix.system }}
    timeout-minutes: 30
    env:
      RUSTUP_TOOLCHAIN: "1.95"
    steps:
      - uses: actions/checkout@v5
      - run: rustup toolchain install 1.95 --profile minimal
      - run: cargo test --locked -p gossip-node --all-features --test portable
      - run: cargo test --locked -p gossip-node --all-features --doc
  # Miri checks the core and its dependencies. The core has no unsafe code itself, but its dependencies have. Also runs the fuzz
  # targets for some minutes with the instrumentation that only nightly has.
  miri:
    runs-on: ubuntu-latest
    timeout-minutes: 60
    env:
      # Precedes rust-toolchain.toml.
      RUSTUP_TOOLCHAIN: nightly
    steps:
      - uses: actions/checkout@v5
      - run: rustup toolchain install nightly --profile minimal --component miri,rust-src
      - run: cargo miri test -p gossip-core --lib
        env:
          # Few cases per property test, since Miri is some hundred times slower.
          PROPTEST_CASES: 4
          PROPTEST_DISABLE_FAILURE_PERSISTENCE: true
          MIRIFLAGS: -Zmiri-disable-isolation
      - run: cargo install cargo-fuzz --locked
      - run: |
          for dir in gossip-core/fuzz gossip-node/fuzz; do
            for target in $(cargo fuzz list --fuzz-dir $dir); do
              cargo fuzz run --fuzz-dir $dir "$target" -- -max_total_time=120 -timeout=20 -rss_limit_mb=2048 -max_len=2048
            done
          done
