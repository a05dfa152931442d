# unibus: the two commands that matter are 'make chaos' and 'make test'. 'make help' lists the rest.

SHELL := /bin/sh
GO ?= go

# Parameters of 'make chaos' and 'make matrix'.
SCENARIO ?=
SEED ?=
SUT ?= membershipd
OUT ?= proofs
PROCS ?=
FULL ?=
BACKEND ?= auto
SHARD ?=
RUN_ID ?=
REGRESSIONS ?=
PREVIOUS ?=
EXPLORE ?=
RESUME ?=
FAIL_FAST ?=
# The policy of 'make gate' and 'make nightly'. Only the command line sets it.
POLICY =
# Random faults (SCENARIO=random-faults) and the soak.
FOR ?=
ALLOW_QUORUM_LOSS ?= $(ANY)
ONLY_FAULTS ?= $(KEEP)
N ?= 20
RUNS ?= 1000
FUZZTIME ?= 10s
SUTS ?= membershipd,nats-server@v2.15.3

# Former names.
$(if $(ANY),$(warning ANY is now called ALLOW_QUORUM_LOSS))
$(if $(KEEP),$(warning KEEP is now called ONLY_FAULTS))

CHAOS = bin/chaos
# What is switched on by any word but these.
on = $(filter-out 0 no false,$(1))
# Without these variables a target checks less. One that is given must have a value.
guards = $(strip $(foreach v,$(1),$(if $(strip $($(v)))$(filter file undefined,$(origin $(v))),,\
	$(error $(v) is empty: give it a value, or leave it out))))

# NATS selects the nats-server that the daemon embeds, for every target: a version that sut/internal/pins has,
# or 'newest'. The default is the server in go.mod. What ships, and the night that proves it, have the newest.
# Only the command line sets it: in the environment that name is often the URL of a server.
NATS = $(if $(filter packages release nightly nightly-report,$(MAKECMDGOALS)),newest)
CHOOSE = GOFLAGS= GOOS= GOARCH= CGO_ENABLED=0 $(GO) run -trimpath ./sut/internal/pins/choose
export GOFLAGS := $(shell $(GO) env GOFLAGS)
# An unpacked archive may lie within another repository, which says nothing about it.
override GOFLAGS += $(if $(wildcard .git),,-buildvcs=false)
ifneq ($(NATS),)
ifeq ($(MAKECMDGOALS),seam)
unpinned := -unpinned $(if $(call on,$(PIN)),,-folder)
endif
chosen := $(or $(shell $(CHOOSE) $(unpinned) -- "$(NATS)"),$(error cannot build with NATS=$(NATS)))
chosen_dir := $(wordlist 3,$(words $(chosen)),$(chosen))
# The overlay replaces go.mod and go.sum of this tree alone. Programs that build others read EMBEDDED_NATS.
override GOFLAGS += "-overlay=$(chosen_dir)/overlay.json"
export EMBEDDED_NATS := $(or $(filter-out -,$(word 1,$(chosen))),$(chosen_dir))
ifneq ($(word 2,$(chosen)),-)
override GOTOOLCHAIN := $(word 2,$(chosen))
export GOTOOLCHAIN
endif
endif

PROCS_FLAG = $(if $(PROCS),--procs $(PROCS))
POLICY_FLAG = $(call guards,POLICY)$(if $(POLICY),--policy "$(POLICY)")
RESUME_FLAG = $(if $(call on,$(RESUME)),--resume)
# A resumed run knows its system under test.
SUT_FLAG = $(if $(and $(RESUME_FLAG),$(filter file,$(origin SUT))),,--sut $(SUT))
RUN_FLAGS = $(SUT_FLAG) --out $(OUT) $(PROCS_FLAG) --backend $(BACKEND) \
	$(RESUME_FLAG) $(if $(call on,$(FAIL_FAST)),--fail-fast) \
	$(SCENARIO) $(if $(SEED),--seed $(SEED)) $(if $(call on,$(FULL)),--full) \
	$(if $(FOR),--for $(FOR)) $(if $(call on,$(ALLOW_QUORUM_LOSS)),--allow-quorum-loss) \
	$(if $(ONLY_FAULTS),--only-faults $(ONLY_FAULTS)) $(if $(SHARD),--shard $(SHARD)) $(if $(RUN_ID),--run-id $(RUN_ID)) \
	$(if $(REGRESSIONS),--regressions "$(REGRESSIONS)") $(if $(PREVIOUS),--previous "$(PREVIOUS)") \
	$(call guards,REGRESSIONS PREVIOUS)

.PHONY: bin/chaos daemon seam release help chaos simulate explore test test-long test-all race matrix nightly nightly-report pairs soak faults track-record benchmark mutants bench record-cost fuzz verify gate doctor sweep list release-tools packages test-packages lint fmt build clean

help: ## this list
	@awk -F ':[^#]*## ' '/^[a-z-]+:[^#]*## / { printf "  make %-14s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)
	@echo
	@echo "  make chaos SCENARIO=founding              the quick first run: six families of scenarios"
	@echo "  make chaos SCENARIO=node-kill SEED=7      one scenario again"
	@echo "  make chaos FAIL_FAST=1                    stop at the first failure"
	@echo "  make chaos RESUME=1                       go on after Ctrl-C or a kill; also for nightly"
	@echo "  make chaos SUT=nats-server@v2.15.3        the same faults on plain nats-server"
	@echo "  make chaos NATS=newest                    the daemon with the server that packages have; for every target"
	@echo "  make chaos FULL=1 PROCS=1                 the whole product, timing figures comparable"
	@echo "  make chaos SCENARIO=random-faults FOR=10m SEED=7  faults that the seed draws"
	@echo "  make soak N=100 FOR=20s                   the same on 100 clusters, one seed after the other"

# Scenarios and tests build programs with the same flags, so that each package is compiled once.
# GOGC trades memory for the compiler's time.
bin/chaos:
	@CGO_ENABLED=0 GOGC=400 GOMEMLIMIT=1500MiB sh cmd/chaos/build.sh $(GO) build -v -trimpath -ldflags "-s -w" -o $@ ./cmd/chaos

chaos: bin/chaos ## run the scenarios, write proofs to OUT (default proofs/), print the table
	@$(CHAOS) run $(RUN_FLAGS)

simulate: BACKEND = simulation
simulate: OUT = proofs-simulated
simulate: bin/chaos ## the same scenarios on simulated machines, in a few minutes: before each commit
	@$(CHAOS) run $(RUN_FLAGS)

record-cost: ## record the counts that the scenario cost uses without a previous release
	CGO_ENABLED=0 $(GO) test -trimpath -count=1 -timeout 30m ./scenarios/internal/catalogue/cost -run TestRecordHas -record

explore: bin/chaos ## search for unknown faults on simulated clusters (FOR=10m AGAINST=../baseline)
	@$(CHAOS) explore --sut $(SUT) $(call guards,AGAINST)$(if $(AGAINST),--against $(AGAINST)) \
		$(if $(FOR),--for $(FOR)) $(if $(SEED),--seed $(SEED))

# The slowest packages come first, and most tests wait more than they compute. 'make lint' runs vet.
# GOGC trades memory for about a tenth of the processor time.
# wazero keeps machine code under its version, which it cannot find out in most test binaries.
WAZERO = github.com/tetratelabs/wazero
GO_TEST = GOGC=400 $(NO_SKIP) $(GO) test -vet=off -timeout 30m -parallel 4 \
	-ldflags=-X=$(WAZERO)/internal/version.version=$$($(GO) list -m -f '{{.Version}}' $(WAZERO))
SLOWEST = ./sut/membershipd ./cmd/chaos ./sut/membershipd/internal/calls ./scenarios/natstest ./faults/faultd \
	./sut/ecosystem ./sut/store ./sut/membershipd/internal/failover ./sut/membershipd/repair ./sut/cluster/simulation

# The long tests are those in files with the build tag 'long'. tiers_test.go checks these lists.
LONG_FILES = $(shell grep -rl '^//go:build long' --include='*_test.go' cmd docker faults reports scenarios sut)
LONG_TESTS = $(shell sed -nE 's/^func ((Test|Fuzz|Example)[A-Za-z0-9_]*).*/\1/p' $(LONG_FILES))
LONG_PACKAGES = $(addprefix ./,$(sort $(dir $(LONG_FILES))))
space := $() $()
LONG_TIER = $(TIER) -tags long -run '^($(subst $(space),|,$(LONG_TESTS)))$$'
# Simulations keep every core busy, and starve the engine and real clusters. So they run after the others.
SIMULATING = $(addprefix ./scenarios/,simulated/ regress/ explore/ natstest/ export/ internal/generate/) \
	./sut/cluster/program/ ./sut/cluster/simulation/
# These tests start dozens of containers at once. Beside others, the engine can take over a minute for that,
# and keeps the clusters of those others waiting too.
ALONE = ./docker/
LONGEST = ./cmd/chaos/ ./sut/deploy/cluster/ ./sut/membershipd/

# The programs that the tests start are built with the same flags: each package is compiled once.
TIER = CGO_ENABLED=0 $(GO_TEST) -trimpath -json
test test-long: NO_SKIP = $(GO) run -trimpath ./cmd/internal/noskip $(if $(call on,$(CI)),-allowed .ci/skips)

test: ## the quick tests of every package, and what they skipped for lack of Docker, root or a tool; with CI=true such a skip fails
	@echo "testing every package; the first results take a minute or two"
	@$(TIER) -p 6 $(SLOWEST) ./...
ifeq ($(filter test-all,$(MAKECMDGOALS)),)
	@echo "left to 'make test-all': $(words $(LONG_TESTS)) long tests (simulated clusters, other programs, slow faults)"
endif

.NOTPARALLEL:
test-all: test test-long ## the quick and the long tests

test-long: ## only the long tests
	@$(LONG_TIER) $(ALONE)
	@$(LONG_TIER) -p 4 $(LONGEST) $(filter-out $(ALONE) $(SIMULATING),$(LONG_PACKAGES))
	@$(LONG_TIER) -p 3 $(SIMULATING)

# GORACE saves a second that each program otherwise sleeps at its end.
# The daemon's clusters miss their deadlines if other packages, or more than one other cluster, share two
# cores with them.
RACE_ALONE = ./sut/membershipd $(ALONE)
race: export GORACE = atexit_sleep_ms=0
race: ## all tests with the race detector, in about three times as long as test-all
	$(GO_TEST) -tags long -race -p 1 -parallel 2 -timeout 90m $(RACE_ALONE); alone=$$?; \
	$(GO_TEST) -tags long -race -p 4 -timeout 90m \
		$$($(GO) list $(SLOWEST) ./... | grep -vxF "$$($(GO) list $(RACE_ALONE))") && exit $$alone

seam: ## which workarounds a server needs (NATS=v2.15.4, latest or a folder; ONLY=NAME; PIN=1 pins a release that passes)
	$(GO) run ./sut/membershipd/internal/workaround/trial $(if $(call on,$(PIN)),-record) $(ONLY)
	@$(if $(and $(call on,$(PIN)),$(NATS)),$(CHOOSE) -save "$$EMBEDDED_NATS")

.PHONY: conformance
conformance: OUT = proofs-conformance
conformance: ## nats.go's own JetStream tests on three daemons, beside plain nats-server (RUN=KeyValue PROCS=2 JSON=1)
	@CGO_ENABLED=0 $(GO) build -trimpath -o bin/ ./cmd/internal/conformance
	@exec bin/conformance --out "$(OUT)" $(if $(RUN),--run '$(value RUN)') $(PROCS_FLAG) $(if $(call on,$(JSON)),--json)

matrix: bin/chaos ## scenarios x systems under test (SUTS=a,b), drawn as a table
	@$(CHAOS) matrix --suts $(SUTS) --out $(OUT) $(PROCS_FLAG) --backend $(BACKEND) \
		$(SCENARIO) $(if $(SEED),--seed $(SEED)) $(if $(call on,$(FULL)),--full)

# Each build of the night gets its own Go: that of its pin, the installed one, or the one that it asks for.
nightly nightly-report: OUT = proofs-nightly
nightly: bin/chaos ## every scenario on containers, nats-server beside it, the gate and the matrix page (SHARD=1/3 SEED=7)
	@GOTOOLCHAIN=auto GOFLAGS= $(CHAOS) nightly --out $(OUT) $(PROCS_FLAG) $(if $(SEED),--seed $(SEED)) $(if $(SHARD),--shard $(SHARD)) \
		$(call guards,EXPLORE)$(if $(EXPLORE),--explore $(EXPLORE)) $(POLICY_FLAG) $(RESUME_FLAG)
	@$(if $(filter-out 1/%,$(SHARD)),,GOFLAGS= $(PAIRS))

PAIRS = CGO_ENABLED=0 $(GO_TEST) -trimpath -count=1 -timeout 60m -tags long ./scenarios/simulated \
	-run NoSettingHidesALoss -all-pairs
pairs: ## each pair of a stream's settings, simulated: no false alarm, and no missed loss or stall
	@$(PAIRS)

nightly-report: bin/chaos ## join, verify and gate the shards of a night, and draw its page
	@$(CHAOS) nightly --out $(OUT) --report $(POLICY_FLAG)

soak: bin/chaos ## N rounds of random faults (or of SCENARIO), each on a new cluster
	@$(CHAOS) soak --rounds $(N) $(PROCS_FLAG) --sut $(SUT) --out $(OUT) --backend $(BACKEND) $(SCENARIO) \
		$(if $(SEED),--seed $(SEED)) $(if $(FOR),--for $(FOR)) $(if $(call on,$(ALLOW_QUORUM_LOSS)),--allow-quorum-loss)

faults: bin/chaos ## every fault of the catalogue on a real cluster, with what was measured
	@$(CHAOS) faults --sut $(SUT) --out $(OUT) $(PROCS_FLAG) --backend $(BACKEND) $(if $(SEED),--seed $(SEED))

track-record: bin/chaos ## catch published bugs of nats-server again, rewrite the table (BUG=6888 BACKEND=simulation REPEAT=10)
	@$(CHAOS) track-record --out $(OUT)/track-record --backend $(BACKEND) $(if $(REPEAT),--repeat $(REPEAT)) \
		$(PROCS_FLAG) $(if $(BUG),--bug $(BUG)) $(if $(SEED),--seed $(SEED))

benchmark: bin/chaos ## how many real bugs of nats-server plain exploration finds (RUNS=1000 on each release, HELD_OUT=1)
	@$(CHAOS) track-record --explore $(RUNS) --out $(OUT) --procs $(or $(PROCS),6) $(if $(call on,$(HELD_OUT)),--held-out) \
		$(if $(SEED),--seed $(SEED))

mutants: bin/chaos ## plant bugs in membershipd, one build each: the harness must find all of them (MUTANT=cas-ignored, or workarounds)
	@$(CHAOS) mutants --out $(OUT)/track-record --copy-table-to $(OUT)/mutants --backend $(BACKEND) \
		$(if $(MUTANT),--mutant $(MUTANT)) $(if $(SEED),--seed $(SEED))

comma := ,
bench_rows = $(subst $(comma), ,$(ROWS))
size_rows = $(filter-out sync failover,$(bench_rows))
rounds = $(if $(ROUNDS),--rounds $(ROUNDS))
bench: bin/chaos ## speed, as ratios measured in one run (SCALE=1,10 needs 34 GB of disk; ROWS=sync,failover,start,idle; ROUNDS=9)
ifneq ($(if $(ROWS),$(filter sync,$(bench_rows)),all),)
	@if [ "$$(uname)" != Linux ]; then echo "not measured: the rows of sync need Linux"; else \
		$(CHAOS) bench --sync $(rounds); fi
endif
ifneq ($(if $(ROWS),$(size_rows),all),)
	@if [ "$$(uname)" != Linux ]; then echo "not measured: the rows at size need Linux"; else \
		$(CHAOS) bench --at-size $(if $(SCALE),--scale $(SCALE)) $(addprefix --rows=,$(size_rows)) $(rounds); fi
endif
ifneq ($(if $(ROWS),$(filter failover,$(bench_rows)),all),)
	@$(CHAOS) bench --failover $(rounds)
endif
ifeq ($(ROWS),)
	@$(CHAOS) bench $(rounds)
	@$(CHAOS) bench --recording $(rounds)
	@$(CHAOS) bench --simulation
endif

fuzz: ## every fuzz target, FUZZTIME each (default 10s)
	@set -e; for file in $$(grep -rlE '^func Fuzz' --include='*_test.go' . | sort); do \
		for target in $$(sed -nE 's/^func (Fuzz[A-Za-z0-9_]*).*/\1/p' $$file); do \
			echo "$$(dirname $$file) $$target"; \
			$(GO) test -tags long -run '^$$' -fuzz "^$$target\$$" -fuzztime $(FUZZTIME) $$(dirname $$file); \
		done; \
	done

verify: bin/chaos ## check every bundle in OUT, and every one that its index lists, again from its own evidence
	@$(CHAOS) verify $(OUT)

gate: bin/chaos $(if $(NATS),daemon) ## pass or stop a deploy on the bundles in OUT, which must be of today's source (SUT and NATS as for the run)
	@$(CHAOS) gate $(POLICY_FLAG) $(if $(NATS),--build "$(DAEMON)",--build-of "$(SUT)") $(OUT)

doctor: bin/chaos ## what this machine can do
	@$(CHAOS) doctor

sweep: bin/chaos ## remove what dead runs left
	@$(CHAOS) sweep

list: bin/chaos ## scenarios
	@$(CHAOS) list

build: daemon ## static binaries in bin/
	CGO_ENABLED=0 $(GO) build -trimpath -ldflags "-s -w" -o bin/ ./cmd/chaos ./cmd/faultd

# With the flags of chaos and of the packages, so that the binary has the digest that its proofs name.
DAEMON = bin/membershipd
DAEMON_VERSION = $(or $(shell sh cmd/membershipd/version.sh),$(error cannot tell the daemon's version))
daemon:
	CGO_ENABLED=0 $(GO) build -trimpath -buildvcs=false -ldflags "-s -w -X main.version=$(DAEMON_VERSION)" -o "$(DAEMON)" ./cmd/membershipd

release-tools: ## install what 'make packages' needs
	$(GO) install github.com/goreleaser/goreleaser/v2@v2.17.0
	$(GO) install github.com/CycloneDX/cyclonedx-gomod/cmd/cyclonedx-gomod@v1.10.0

packages: ## archives, deb and rpm packages of this commit in dist/, and container images; publishes nothing
	goreleaser release --snapshot --clean

release: ## build the same for a tagged commit, and publish it
	goreleaser release --clean

test-packages: ## install the deb packages of dist/ on Debian hosts in containers
	UNIBUS_TEST_PACKAGES=$(CURDIR)/dist $(GO) test -count=1 -v ./sut/deploy/packages

# With a commit, only the changes since then are linted.
LINT_SINCE =
LINTER = github.com/golangci/golangci-lint/v2/cmd/golangci-lint@v2.15.0
# 'go run' asks a proxy about a version even if it has that. With the cache as the first one, it needs no network.
CACHE_FIRST = GOPROXY="file://$$($(GO) env GOMODCACHE)/cache/download,$$($(GO) env GOPROXY)"

# With the flags of the tests, so that no package is compiled twice.
lint: export CGO_ENABLED = 0
lint: override GOFLAGS += -trimpath -tags=long
lint: ## go vet, a type check for macOS and arm64, and golangci-lint; the first call builds the linter
	$(GO) vet ./...
	$(GO) run ./cmd/internal/typecheck darwin/arm64 linux/arm64
	$(CACHE_FIRST) $(GO) run $(LINTER) run $(if $(LINT_SINCE),--new-from-rev $(LINT_SINCE)) ./...

fmt: ## gofmt
	gofmt -l -w .

clean: ## binaries, packages and proofs
	rm -rf bin dist proofs proofs-simulated proofs-suite
