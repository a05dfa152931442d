name: chaos for NATS
description: Break a NATS cluster on purpose, and judge what it survives
branding: { icon: zap, color: red }
inputs:
  experiment:
    description: The experiment file. 'chaos init' writes one.
    default: chaos.yaml
  seed:
    description: Seed of targets and times. The same seed gives the same plan.
    default: ${{ github.run_number }}
  proofs:
    description: Folder for the report and its evidence
    default: proofs
  artifact:
    description: >-
      Name under which the proofs are uploaded. It must be unique in a workflow run. The default is
      'proofs', and in a matrix 'proofs-JOB-INDEX'.
    default: ""
  go-version:
    description: >-
      Go release to install, which later steps get too. Leave it empty to keep the job's own Go. Go
      fetches the toolchain that the newest nats-server needs, for this action alone.
    default: ""
runs:
  using: composite
  steps:
    - id: go
      shell: bash
      run: echo "found=$(command -v go)" >> "$GITHUB_OUTPUT"
    - if: ${{ inputs.go-version != '' || steps.go.outputs.found == '' }}
      uses: actions/setup-go@b7ad1dad31e06c5925ef5d2fc7ad053ef454303e # v7.0.0
      with: { go-version: "${{ inputs.go-version || '1.27.x' }}", check-latest: true }
    - shell: bash
      env: { GOTOOLCHAIN: auto }
      run: make -C "$GITHUB_ACTION_PATH" bin/chaos
    - shell: bash
      env:
        EXPERIMENT: ${{ inputs.experiment }}
        SEED: ${{ inputs.seed }}
        PROOFS: ${{ inputs.proofs }}
        GOTOOLCHAIN: auto # a release of nats-server may need a newer Go
      run: |
        code=0
        "$GITHUB_ACTION_PATH/bin/chaos" run -f "$EXPERIMENT" --seed "$SEED" --out "$PROOFS" || code=$?
        [ ! -f "$PROOFS/summary.md" ] || cat "$PROOFS/summary.md" >> "$GITHUB_STEP_SUMMARY"
        exit "$code"
    - if: ${{ !cancelled() }}
      uses: actions/upload-artifact@bbbca2ddaa5d8feaa63e36b76fdaad77386f024f # v7.0.0
      with:
        name: >-
          ${{ inputs.artifact || (strategy.job-total > 1 && format('proofs-{0}-{1}', github.job, strategy.job-index)) || 'proofs' }}
        path: ${{ inputs.proofs }}
        include-hidden-files: true # .runs has the bundles of earlier runs
        if-no-files-found: ignore
