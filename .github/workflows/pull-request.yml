name: pull request
on:
  pull_request:
  push:
    branches: [main]
permissions:
  contents: read
concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: true
# The time limits allow for empty caches and two cores, as the runners of a private repository have.
jobs:
  # The simulation patches the standard library, so each supported Go release needs its own run.
  test:
    strategy:
      fail-fast: false
      matrix:
        # An empty NATS selects the server in go.mod, and the installed Go. The newest server brings its own Go.
        include: [{ go: oldstable }, { go: stable }, { go: oldstable, nats: newest }]
    runs-on: ubuntu-24.04
    timeout-minutes: 75
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
      - uses: actions/setup-go@b7ad1dad31e06c5925ef5d2fc7ad053ef454303e # v7.0.0
        with: { go-version: "${{ matrix.go }}" }
      - run: sudo -E env "PATH=$PATH" make test-all NATS=${{ matrix.nats }} # some tests need root, and here none may skip
  race:
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
      - uses: actions/setup-go@b7ad1dad31e06c5925ef5d2fc7ad053ef454303e # v7.0.0
        with: { go-version: 1.27.x, check-latest: true }
      - run: make race
  lint:
    runs-on: ubuntu-24.04
    timeout-minutes: 40
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
      - uses: actions/setup-go@b7ad1dad31e06c5925ef5d2fc7ad053ef454303e # v7.0.0
        with: { go-version: 1.27.x, check-latest: true }
      - run: make lint
  other-systems:
    strategy:
      fail-fast: false
      matrix: { os: [windows-2025, macos-15] }
    runs-on: ${{ matrix.os }}
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
      - uses: actions/setup-go@b7ad1dad31e06c5925ef5d2fc7ad053ef454303e # v7.0.0
        with: { go-version: 1.27.x, check-latest: true }
      - run: go run ./cmd/chaos run --backend simulation
      - run: go run ./cmd/chaos replay scenarios/regress/testdata/update-crash.json --runs 20
  chaos:
    runs-on: ubuntu-24.04
    timeout-minutes: 75
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with: { fetch-depth: 0 } # rolling-upgrade builds the last release
      # A rerun of this job gets the journal of its earlier attempts, so that the gate still knows their failures.
      - uses: actions/cache/restore@8b402f58fbc84540c8b491a91e594a4576fec3d7 # v5.0.2
        with:
          path: proofs/chaos-journal.jsonl
          key: journal-${{ github.run_id }}-${{ github.run_attempt }}
          restore-keys: journal-${{ github.run_id }}-
          fail-on-cache-miss: ${{ github.run_attempt > 1 }}
      - run: mkdir -p proofs && touch proofs/chaos-journal.jsonl
      - uses: actions/setup-go@b7ad1dad31e06c5925ef5d2fc7ad053ef454303e # v7.0.0
        with: { go-version: 1.27.x, check-latest: true }
      - run: echo user_allow_other | sudo tee -a /etc/fuse.conf # for power and disk faults in containers
      - run: sudo apt-get update && sudo apt-get install -y strace # the gate requires the tests of syncs
      - run: make chaos gate SEED=${{ github.run_number }} RUN_ID=github-${{ github.run_id }}
      - if: always()
        run: make verify
      - if: always()
        run: cat proofs/summary.md >> "$GITHUB_STEP_SUMMARY"
      - if: always()
        uses: actions/cache/save@8b402f58fbc84540c8b491a91e594a4576fec3d7 # v5.0.2
        with:
          path: proofs/chaos-journal.jsonl
          key: journal-${{ github.run_id }}-${{ github.run_attempt }}
      - if: always()
        uses: actions/upload-artifact@bbbca2ddaa5d8feaa63e36b76fdaad77386f024f # v7.0.0
        with: { name: "proofs-${{ github.run_attempt }}", path: proofs, include-hidden-files: true, retention-days: 14 }
