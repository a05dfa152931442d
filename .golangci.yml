version: "2"
run:
  timeout: 10m
  build-tags: [long]
linters:
  default: standard
  enable:
    - bodyclose
    - contextcheck
    - copyloopvar
    - errorlint
    - forbidigo
    - lll
    - misspell
    - nilerr
    - revive
    - unconvert
    - usestdlibvars
    - wastedassign
  settings:
    forbidigo:
      forbid:
        - pattern: ^time\.Sleep$
          msg: wait for a condition under a context
        - pattern: ^fmt\.Print(|f|ln)$
          msg: write to the command's own output
    lll:
      line-length: 120
    revive:
      rules:
        - name: exported
        - name: package-comments
        - name: error-strings
        - name: context-as-argument
        - name: indent-error-flow
        - name: var-naming
          arguments: [[], [], [{skip-package-name-checks: true}]]
  exclusions:
    rules:
      - path: scenarios/suite/
        text: should not use dot imports
      - path: example_test.go
        linters: [forbidigo] # examples show their output
      # nothing in a simulated world waits, so that none of its calls takes a context
      - path: (scenarios/explore|scenarios/internal/run/simulated|sut/cluster/simulation)/
        linters: [contextcheck]
formatters:
  enable:
    - gofmt
issues:
  max-issues-per-linter: 0
  max-same-issues: 0
