.PHONY: test-all test-long race lint fmt fuzz conformance seam

##@ Test unibus itself

# The slowest packages come first, and most tests wait more than they compute. 'make lint' runs vet.
# GOGC trades memory for about a tenth of the processor time.
# wazero keeps machine code under its version, which it cannot find out in most test binaries.
WAZERO = github.com/tetratelabs/wazero
GO_TEST = GOGC=400 $(NO_SKIP) $(GO) test -vet=off -timeout 30m -parallel 4 \
	-ldflags=-X=$(WAZERO)/internal/version.version=$$($(GO) list -m -f '{{.Version}}' $(WAZERO))
SLOWEST = ./sut/membershipd ./cmd/chaos ./sut/membershipd/internal/calls ./scenarios/natstest ./faults/faultd \
	./sut/ecosystem ./sut/store ./sut/membershipd/internal/failover ./sut/membershipd/repair ./sut/cluster/simulation

# The long tests are those in files with the build tag 'long'. TestEachTestIsInOneTier checks these lists.
LONG_FILES = $(shell grep -rl '^//go:build long' --include='*_test.go' cmd docker faults reports scenarios sut)
LONG_TESTS = $(shell sed -nE 's/^func ((Test|Fuzz|Example)[A-Za-z0-9_]*).*/\1/p' $(LONG_FILES))
LONG_PACKAGES = $(addprefix ./,$(sort $(dir $(LONG_FILES))))
space := $() $()
LONG_TIER = $(TIER) -tags long -run '^($(subst $(space),|,$(LONG_TESTS)))$$'
# Simulations keep every core busy, and starve the engine and real clusters. So they run after the others.
SIMULATING = $(addprefix ./scenarios/,internal/run/simulated/ regress/ explore/ natstest/ export/ suite/ \
	internal/plan/generate/) ./sut/cluster/program/ ./sut/cluster/simulation/
# Each of these packages gets the machine to itself. The first starts dozens of containers at once, which takes a busy
# engine over a minute. The second needs verdicts on real clusters, and a run on an overloaded machine is inconclusive.
ALONE = ./docker/ ./cmd/chaos/
LONGEST = ./sut/deploy/cluster/ ./sut/membershipd/

# The programs that the tests start are built with the same flags: each package is compiled once.
TIER = CGO_ENABLED=0 $(GO_TEST) -trimpath -json
test test-long: NO_SKIP = $(GO) run -trimpath ./cmd/internal/noskip $(if $(call on,$(CI)),-allowed .ci/skips)

.NOTPARALLEL:
test-all: test test-long ## run the quick and the long tests

# With empty caches, the first simulation compiles for minutes. Next to the other packages' clusters, that can outlast a
# test's time limit, so one run fills the caches beforehand. Its result does not matter: the tests check the simulation.
test-long: ## run only the long tests
	@echo "compiling the simulation"
	@CGO_ENABLED=0 GOGC=400 $(GO) run -trimpath ./cmd/chaos explore --runs 1 --corpus none --out bin/warm-up >/dev/null || true
	@$(LONG_TIER) -p 1 $(ALONE)
	@$(LONG_TIER) -p 4 $(LONGEST) $(filter-out $(ALONE) $(SIMULATING),$(LONG_PACKAGES))
	@$(LONG_TIER) -p 3 $(SIMULATING)

# GORACE saves a second that each program otherwise sleeps at its end.
# The daemon's clusters miss their deadlines if other packages, or more than one other cluster, share two
# cores with them.
RACE_ALONE = ./sut/membershipd $(ALONE)
race: export GORACE = atexit_sleep_ms=0
race: ## run all tests with the race detector; takes about three times as long as test-all
	$(GO_TEST) -tags long -race -p 1 -parallel 2 -timeout 90m $(RACE_ALONE); alone=$$?; \
	$(GO_TEST) -tags long -race -p 4 -timeout 90m \
		$$($(GO) list $(SLOWEST) ./... | grep -vxF "$$($(GO) list $(RACE_ALONE))") && exit $$alone

# With a commit, only the changes since then are linted.
LINT_SINCE =
LINTER = github.com/golangci/golangci-lint/v2/cmd/golangci-lint@v2.15.0
# 'go run' asks a proxy about a version even if it has that. With the cache as the first one, it needs no network.
CACHE_FIRST = GOPROXY="file://$$($(GO) env GOMODCACHE)/cache/download,$$($(GO) env GOPROXY)"

# With the flags of the tests, so that no package is compiled twice.
lint: export CGO_ENABLED = 0
lint: override GOFLAGS += -trimpath -tags=long
lint: ## run go vet, a type check for macOS and arm64, and golangci-lint; the first call builds the linter
	$(GO) vet ./...
	$(GO) run ./cmd/internal/typecheck darwin/arm64 linux/arm64
	$(CACHE_FIRST) $(GO) run $(LINTER) run $(if $(LINT_SINCE),--new-from-rev $(LINT_SINCE)) ./...

fmt: ## format the code with gofmt
	gofmt -l -w .

fuzz: ## run every fuzz target for FUZZTIME (default 10s)
	@set -e; for file in $$(grep -rlE '^func Fuzz' --include='*_test.go' . | sort); do \
		for target in $$(sed -nE 's/^func (Fuzz[A-Za-z0-9_]*).*/\1/p' $$file); do \
			echo "$$(dirname $$file) $$target"; \
			$(GO) test -tags long -run '^$$' -fuzz "^$$target\$$" -fuzztime $(FUZZTIME) $$(dirname $$file); \
		done; \
	done

conformance: OUT = proofs-conformance
conformance: ## run nats.go's JetStream tests on three daemons, and compare with nats-server (RUN=KeyValue PROCS=2 JSON=1)
	@CGO_ENABLED=0 $(GO) build -trimpath -o bin/ ./cmd/internal/conformance
	@exec bin/conformance --out "$(OUT)" $(if $(RUN),--run '$(value RUN)') $(PROCS_FLAG) $(if $(call on,$(JSON)),--json)

seam: ## find out which workarounds a nats-server version needs (NATS=v2.15.4, latest or a folder; ONLY=NAME; PIN=1 pins a release that passes)
	$(GO) run ./sut/membershipd/internal/workaround/trial $(if $(call on,$(PIN)),-record) $(ONLY)
	@$(if $(and $(call on,$(PIN)),$(NATS)),$(CHOOSE) -save "$$EMBEDDED_NATS")
