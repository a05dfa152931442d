name: nightly
on:
  schedule: [{ cron: "17 2 * * *" }]
  workflow_dispatch:
permissions:
  contents: read
jobs:
  # All scenarios on membershipd, spread over several machines. The job "gate" joins and judges the
  # reports.
  membershipd:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    strategy:
      fail-fast: false
      matrix: { shard: [1, 2, 3] }
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
      - uses: actions/setup-go@b7ad1dad31e06c5925ef5d2fc7ad053ef454303e # v7.0.0
        with: { go-version: 1.26.x, check-latest: true }
      - run: make chaos FULL=1 PROCS=2 SEED=${{ github.run_number }} SHARD=${{ matrix.shard }}/3 RUN_ID=ci-${{ github.run_id }}-${{ github.run_attempt }}
      - if: always()
        uses: actions/upload-artifact@bbbca2ddaa5d8feaa63e36b76fdaad77386f024f # v7.0.0
        with: { name: "part-${{ matrix.shard }}", path: proofs, retention-days: 30 }
  gate:
    needs: membershipd
    if: always()
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
      - uses: actions/setup-go@b7ad1dad31e06c5925ef5d2fc7ad053ef454303e # v7.0.0
        with: { go-version: 1.26.x, check-latest: true }
      - uses: actions/download-artifact@3e5f45b2cfb9172054b4087a40e8e0b5a5461e7c # v8.0.1
        with: { pattern: part-*, path: parts }
      - run: make bin/chaos && bin/chaos merge --out proofs parts/part-*
      - if: always()
        run: cat proofs/summary.md >> "$GITHUB_STEP_SUMMARY"
      - run: make gate
      - if: always()
        uses: actions/upload-artifact@bbbca2ddaa5d8feaa63e36b76fdaad77386f024f # v7.0.0
        with: { name: proofs, path: proofs, retention-days: 30 }
  # The same faults on plain nats-server, for comparison. Some claims about health fail there.
  nats-server:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    strategy:
      fail-fast: false
      matrix: { version: [v2.15.3, v2.12.1] }
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
      - uses: actions/setup-go@b7ad1dad31e06c5925ef5d2fc7ad053ef454303e # v7.0.0
        with: { go-version: 1.26.x, check-latest: true }
      - run: make chaos SUT=nats-server@${{ matrix.version }} PROCS=2 SEED=${{ github.run_number }}
        continue-on-error: true
      - if: always()
        run: cat proofs/summary.md >> "$GITHUB_STEP_SUMMARY"
      - if: always()
        run: make verify
      - if: always()
        uses: actions/upload-artifact@bbbca2ddaa5d8feaa63e36b76fdaad77386f024f # v7.0.0
        with: { name: "proofs-${{ matrix.version }}", path: proofs, retention-days: 30 }
  # What operators do, and gateways and leaf nodes, on plain nats-server. Every claim must hold.
  topologies:
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
      - uses: actions/setup-go@b7ad1dad31e06c5925ef5d2fc7ad053ef454303e # v7.0.0
        with: { go-version: 1.26.x, check-latest: true }
      - run: make chaos SCENARIO=operations,topologies SUT=nats-server@v2.15.3 PROCS=2 SEED=${{ github.run_number }}
      - if: always()
        run: cat proofs/summary.md >> "$GITHUB_STEP_SUMMARY"
      - if: always()
        uses: actions/upload-artifact@bbbca2ddaa5d8feaa63e36b76fdaad77386f024f # v7.0.0
        with: { name: proofs-topologies, path: proofs, retention-days: 30 }
  # Random faults on simulated clusters. A finding is a small file that repeats the run. Each night goes on
  # from the corpus of the last one.
  explore:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    strategy:
      fail-fast: false
      matrix: { shard: [1, 2] }
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
      - uses: actions/setup-go@b7ad1dad31e06c5925ef5d2fc7ad053ef454303e # v7.0.0
        with: { go-version: 1.26.x, check-latest: true }
      - run: make bin/chaos
      - uses: actions/cache/restore@8b402f58fbc84540c8b491a91e594a4576fec3d7 # v5.0.2
        with: { path: findings/corpus.json, key: "corpus-${{ github.run_id }}", restore-keys: corpus- }
      - run: bin/chaos explore --for 1h --seed ${{ github.run_number }}000000 --shard ${{ matrix.shard }}/2
      - if: always() && matrix.shard == 1
        run: go test -timeout 20m ./scenarios/regress -older
      - if: always()
        uses: actions/upload-artifact@bbbca2ddaa5d8feaa63e36b76fdaad77386f024f # v7.0.0
        with: { name: "explored-${{ matrix.shard }}", path: findings, retention-days: 30 }
  findings:
    needs: explore
    if: always()
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
      - uses: actions/setup-go@b7ad1dad31e06c5925ef5d2fc7ad053ef454303e # v7.0.0
        with: { go-version: 1.26.x, check-latest: true }
      - uses: actions/download-artifact@3e5f45b2cfb9172054b4087a40e8e0b5a5461e7c # v8.0.1
        with: { pattern: explored-*, path: parts }
      - run: make bin/chaos && bin/chaos merge --out findings parts/explored-* >> "$GITHUB_STEP_SUMMARY"
      - if: always()
        uses: actions/cache/save@8b402f58fbc84540c8b491a91e594a4576fec3d7 # v5.0.2
        with: { path: findings/corpus.json, key: "corpus-${{ github.run_id }}" }
      - if: always()
        uses: actions/upload-artifact@bbbca2ddaa5d8feaa63e36b76fdaad77386f024f # v7.0.0
        with: { name: findings, path: findings, retention-days: 90 }
  # Follows the runbook of sut/deploy/cluster on three Debian hosts. Making their system needs root.
  deploy-rehearsal:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
      - uses: actions/setup-go@b7ad1dad31e06c5925ef5d2fc7ad053ef454303e # v7.0.0
        with: { go-version: 1.26.x, check-latest: true }
      - run: sudo apt-get update && sudo apt-get install -y debootstrap
      - run: sudo env "PATH=$PATH" make chaos SCENARIO=deploy-rehearsal SEED=${{ github.run_number }}
      - if: always()
        run: sudo chown -R "$USER" proofs
      - if: always()
        uses: actions/upload-artifact@bbbca2ddaa5d8feaa63e36b76fdaad77386f024f # v7.0.0
        with: { name: proofs-deploy-rehearsal, path: proofs, retention-days: 30 }
  report:
    needs: [membershipd, gate, nats-server, topologies, explore, findings, deploy-rehearsal]
    # A job that takes too long is cancelled.
    if: >-
      always() && github.event_name == 'schedule' &&
      (contains(needs.*.result, 'failure') || contains(needs.*.result, 'cancelled'))
    permissions: { issues: write }
    uses: ./.github/workflows/report-failure.yml
