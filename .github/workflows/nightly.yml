name: nightly
on:
  schedule: [{ cron: "17 2 * * *" }]
  workflow_dispatch:
permissions:
  contents: read
jobs:
  # The seed is the number of the run, so a shard that is run again still fits the others.
  shard:
    runs-on: ubuntu-24.04
    timeout-minutes: 300
    strategy:
      fail-fast: false
      matrix: { shard: [1, 2, 3] }
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with: { fetch-depth: 0 } # for the last release and the baseline
      # A rerun of this job gets the journal of its earlier attempts, so that the gate still knows their failures.
      - uses: actions/cache/restore@8b402f58fbc84540c8b491a91e594a4576fec3d7 # v5.0.2
        with:
          path: proofs-nightly/shards/${{ matrix.shard }}-of-3/membershipd/chaos-journal.jsonl
          key: journal-${{ matrix.shard }}-${{ github.run_id }}-${{ github.run_attempt }}
          restore-keys: journal-${{ matrix.shard }}-${{ github.run_id }}-
          fail-on-cache-miss: ${{ github.run_attempt > 1 }}
      - run: mkdir -p proofs-nightly/shards/${{ matrix.shard }}-of-3/membershipd && touch proofs-nightly/shards/${{ matrix.shard }}-of-3/membershipd/chaos-journal.jsonl
      - uses: actions/setup-go@b7ad1dad31e06c5925ef5d2fc7ad053ef454303e # v7.0.0
        with: { go-version: 1.27.x, check-latest: true }
      - run: .ci/prepare-runner
      # The record names the baseline: the last build that a night admitted.
      - uses: actions/cache/restore@8b402f58fbc84540c8b491a91e594a4576fec3d7 # v5.0.2
        with: { path: proofs-nightly/nights.json, key: "nights-${{ github.run_id }}", restore-keys: nights- }
      - uses: actions/cache/restore@8b402f58fbc84540c8b491a91e594a4576fec3d7 # v5.0.2
        with: { path: proofs-nightly/baseline.zip, key: "baseline-${{ github.run_id }}", restore-keys: baseline- }
      - uses: actions/cache/restore@8b402f58fbc84540c8b491a91e594a4576fec3d7 # v5.0.2
        with: { path: proofs-nightly/exploration/corpus.json, key: "corpus-${{ github.run_id }}", restore-keys: corpus- }
      - run: make nightly PROCS=2 EXPLORE=40m SEED=${{ github.run_number }} SHARD=${{ matrix.shard }}/3
      - if: always()
        uses: actions/cache/save@8b402f58fbc84540c8b491a91e594a4576fec3d7 # v5.0.2
        with:
          path: proofs-nightly/shards/${{ matrix.shard }}-of-3/membershipd/chaos-journal.jsonl
          key: journal-${{ matrix.shard }}-${{ github.run_id }}-${{ github.run_attempt }}
      - if: always() && matrix.shard == 1
        run: go test -tags long -timeout 40m ./scenarios/regress -older
      - if: always() && matrix.shard == 3
        run: go test -tags long -timeout 40m ./sut/membershipd -run NoHealingWithoutAFault -all-pairs
      - if: always()
        uses: actions/upload-artifact@bbbca2ddaa5d8feaa63e36b76fdaad77386f024f # v7.0.0
        with:
          name: shard-${{ matrix.shard }}
          path: proofs-nightly/shards
          include-hidden-files: true
          overwrite: true
          retention-days: 7 # a rerun of one shard needs the others, until the gate rejects the run for its age
  matrix:
    needs: shard
    if: always()
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    outputs: { attempt: "${{ github.run_attempt }}" } # 'packaged' may be rerun alone
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
      - uses: actions/setup-go@b7ad1dad31e06c5925ef5d2fc7ad053ef454303e # v7.0.0
        with: { go-version: 1.27.x, check-latest: true }
      - uses: actions/download-artifact@3e5f45b2cfb9172054b4087a40e8e0b5a5461e7c # v8.0.1
        with: { pattern: shard-*, path: proofs-nightly/shards, merge-multiple: true }
      - uses: actions/cache/restore@8b402f58fbc84540c8b491a91e594a4576fec3d7 # v5.0.2
        with: { path: proofs-nightly/nights.json, key: "nights-${{ github.run_id }}", restore-keys: nights- }
      - uses: actions/cache/restore@8b402f58fbc84540c8b491a91e594a4576fec3d7 # v5.0.2
        with: { path: proofs-nightly/baseline.zip, key: "baseline-${{ github.run_id }}", restore-keys: baseline- }
      - run: make nightly-report
      - if: always()
        run: cat proofs-nightly/membershipd/summary.md >> "$GITHUB_STEP_SUMMARY"
      - if: always()
        uses: actions/cache/save@8b402f58fbc84540c8b491a91e594a4576fec3d7 # v5.0.2
        with: { path: proofs-nightly/nights.json, key: "nights-${{ github.run_id }}-${{ github.run_attempt }}" }
      - if: always()
        uses: actions/cache/save@8b402f58fbc84540c8b491a91e594a4576fec3d7 # v5.0.2
        with: { path: proofs-nightly/baseline.zip, key: "baseline-${{ github.run_id }}-${{ github.run_attempt }}" }
      - if: always()
        uses: actions/cache/save@8b402f58fbc84540c8b491a91e594a4576fec3d7 # v5.0.2
        with: { path: proofs-nightly/exploration/corpus.json, key: "corpus-${{ github.run_id }}" }
      - if: always()
        uses: actions/upload-artifact@bbbca2ddaa5d8feaa63e36b76fdaad77386f024f # v7.0.0
        with:
          name: findings-${{ github.run_attempt }}
          path: proofs-nightly/exploration
          include-hidden-files: true
          retention-days: 90
      - if: always()
        uses: actions/upload-artifact@bbbca2ddaa5d8feaa63e36b76fdaad77386f024f # v7.0.0
        with:
          name: proofs-${{ github.run_attempt }}
          path: |
            proofs-nightly
            !proofs-nightly/shards
          include-hidden-files: true
          retention-days: 7 # the gate rejects older runs
  # The night must have proved the very daemon that the packages of this commit contain.
  packaged:
    needs: matrix
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with: { fetch-depth: 0 }
      - uses: actions/setup-go@b7ad1dad31e06c5925ef5d2fc7ad053ef454303e # v7.0.0
        with: { go-version: 1.27.x, check-latest: true }
      - run: make release-tools packages bin/chaos
      - uses: actions/download-artifact@3e5f45b2cfb9172054b4087a40e8e0b5a5461e7c # v8.0.1
        with: { name: "proofs-${{ needs.matrix.outputs.attempt }}", path: proofs-nightly }
      - run: dpkg-deb --extract dist/membershipd_*_amd64.deb bin/package
      - run: bin/chaos gate --build bin/package/usr/bin/membershipd proofs-nightly/membershipd
  # Tells of a release of nats-server that breaks a workaround, the night after it appears.
  seam:
    runs-on: ubuntu-24.04
    timeout-minutes: 240
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
      - uses: actions/setup-go@b7ad1dad31e06c5925ef5d2fc7ad053ef454303e # v7.0.0
        with: { go-version: 1.27.x, check-latest: true }
      - run: make seam NATS=latest
  report:
    needs: [shard, matrix, packaged, seam]
    # A job that takes too long is cancelled.
    if: >-
      always() && github.event_name == 'schedule' &&
      (contains(needs.*.result, 'failure') || contains(needs.*.result, 'cancelled'))
    permissions: { issues: write }
    uses: ./.github/workflows/report-failure.yml
