name: weekly
on:
  schedule: [{ cron: "41 3 * * 6" }]
  workflow_dispatch:
permissions:
  contents: read
jobs:
  # The harness must find every bug that is seeded into membershipd, and every published bug of
  # nats-server.
  harness:
    runs-on: ubuntu-24.04
    timeout-minutes: 350
    strategy:
      fail-fast: false
      matrix: { target: [mutants, track-record] }
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
      - uses: actions/setup-go@b7ad1dad31e06c5925ef5d2fc7ad053ef454303e # v7.0.0
        with: { go-version: 1.27.x, check-latest: true }
      - run: make ${{ matrix.target }}
      - if: always()
        uses: actions/upload-artifact@bbbca2ddaa5d8feaa63e36b76fdaad77386f024f # v7.0.0
        with:
          name: proofs-${{ matrix.target }}-${{ github.run_attempt }}
          path: proofs
          include-hidden-files: true
          retention-days: 30
  # Packages are built as for a release, and installed on Debian hosts.
  packages:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with: { fetch-depth: 0 }
      - uses: actions/setup-go@b7ad1dad31e06c5925ef5d2fc7ad053ef454303e # v7.0.0
        with: { go-version: 1.27.x, check-latest: true }
      - run: sudo apt-get update && sudo apt-get install -y debootstrap
      - run: make release-tools packages
      - run: sudo env "PATH=$PATH" make test-packages
  # The tests of nats.go must pass on the daemon as on plain nats-server: that of go.mod, and the newest.
  conformance:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    strategy:
      fail-fast: false
      matrix: { nats: ["", newest] }
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
      - uses: actions/setup-go@b7ad1dad31e06c5925ef5d2fc7ad053ef454303e # v7.0.0
        with: { go-version: 1.27.x, check-latest: true }
      - run: make conformance NATS=${{ matrix.nats }}
      - if: always()
        uses: actions/upload-artifact@bbbca2ddaa5d8feaa63e36b76fdaad77386f024f # v7.0.0
        with:
          name: conformance-${{ matrix.nats || 'go-mod' }}-${{ github.run_attempt }}
          path: |
            proofs-conformance/report.json
            proofs-conformance/logs
          include-hidden-files: true
          retention-days: 30
  report:
    needs: [harness, packages, conformance]
    # A job that takes too long is cancelled.
    if: >-
      always() && github.event_name == 'schedule' &&
      (contains(needs.*.result, 'failure') || contains(needs.*.result, 'cancelled'))
    permissions: { issues: write }
    uses: ./.github/workflows/report-failure.yml
