# Publishes a release in the repository that runs this workflow, and its images under ghcr.io/OWNER.
# .goreleaser.yaml takes both names from GITHUB_REPOSITORY.
name: release
on:
  push:
    tags: ["v*"]
  workflow_dispatch: # a rehearsal: it builds and proves all, and publishes nothing
permissions:
  contents: read
jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 75
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
      - uses: actions/setup-go@b7ad1dad31e06c5925ef5d2fc7ad053ef454303e # v7.0.0
        with: { go-version: 1.27.x, check-latest: true }
      - run: sudo -E env "PATH=$PATH" make test-all # some tests need root, and here none may skip
  # One job proves and publishes. With the same source and Go, 'make release' builds the daemon of 'make packages'.
  release:
    needs: test
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    permissions: { contents: write, packages: write }
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with: { fetch-depth: 0 }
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
      - run: .ci/prepare-runner
      - run: make release-tools packages
      - run: dpkg-deb --extract dist/membershipd_*_amd64.deb bin/package
      - run: dpkg-deb --extract dist/membershipd_*_arm64.deb bin/package-arm64
      - run: qemu-aarch64 bin/package-arm64/usr/bin/membershipd version
      # Every attempt has the same seed and run ID, because only a new run would clear a failure.
      - run: make chaos gate SEED=${{ github.run_number }} RUN_ID=github-${{ github.run_id }}
      - run: make chaos SCENARIO=deploy-rehearsal,deploy-upgrade
      - run: bin/chaos gate --build bin/package/usr/bin/membershipd proofs
      - if: github.event_name == 'push'
        run: docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<< "$GITHUB_TOKEN"
        env: { GITHUB_TOKEN: "${{ github.token }}" }
      - if: github.event_name == 'push'
        run: make release
        env: { GITHUB_TOKEN: "${{ github.token }}" }
      - if: always()
        uses: actions/cache/save@8b402f58fbc84540c8b491a91e594a4576fec3d7 # v5.0.2
        with:
          path: proofs/chaos-journal.jsonl
          key: journal-${{ github.run_id }}-${{ github.run_attempt }}
      - if: always()
        uses: actions/upload-artifact@bbbca2ddaa5d8feaa63e36b76fdaad77386f024f # v7.0.0
        with: { name: "proofs-${{ github.run_attempt }}", path: proofs, include-hidden-files: true, retention-days: 90 }
