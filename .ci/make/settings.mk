# The variables that several targets share, and the choice of the embedded server.

SHELL := /bin/sh
GO ?= go

# Parameters of 'make chaos', 'make gate' and 'make matrix'.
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
ALLOW_QUORUM_LOSS ?=
ONLY_FAULTS ?=
N ?= 20
RUNS ?= 1000
FUZZTIME ?= 10s
SUTS ?= membershipd,nats-server@v2.15.3

CHAOS = $(call guards,OUT SUT BACKEND)bin/chaos
# What is switched on by any word but these.
on = $(filter-out 0 no false,$(1))
# Without these variables a target checks less, or a flag takes the next word. One that is given must have a value.
guards = $(strip $(foreach v,$(1),$(if $(strip $($(v)))$(filter file undefined,$(origin $(v))),,\
	$(error $(v) is empty: give it a value, or leave it out))))

# NATS selects the nats-server that the daemon embeds: 'newest', a version that sut/internal/pins has, or nothing for
# the server in go.mod. All targets use the newest by default, so that what is tested is what ships.
# Only the command line sets it: in the environment that name is often the URL of a server.
NATS = $(if $(filter-out help clean fmt,$(MAKECMDGOALS)),newest)
# These targets build or approve what is deployed, so they never fall back to the server in go.mod.
SHIPPING = build daemon packages release nightly nightly-report
CHOOSE = GOFLAGS= GOOS= GOARCH= CGO_ENABLED=0 $(GO) run -trimpath ./sut/internal/pins/choose
export GOFLAGS := $(shell $(GO) env GOFLAGS)
# An unpacked archive may lie within another repository, which says nothing about it.
override GOFLAGS += $(if $(wildcard .git),,-buildvcs=false)
ifneq ($(NATS),)
ifeq ($(MAKECMDGOALS),seam)
unpinned := -unpinned $(if $(call on,$(PIN)),,-folder)
endif
chosen := $(or $(shell $(CHOOSE) $(unpinned) -- "$(NATS)"),$(error cannot build with NATS=$(NATS)))
toolchain := $(filter-out -,$(word 2,$(chosen)))
# The go command downloads the toolchain if it must. If that fails, its last line has the reason.
no_toolchain := $(if $(toolchain),$(shell \
	said=$$(GOTOOLCHAIN=$(toolchain) $(GO) version 2>&1) || echo "$${said:-no reason given}" | tail -n 1))
ifeq ($(no_toolchain),)
chosen_dir := $(wordlist 3,$(words $(chosen)),$(chosen))
# The overlay replaces go.mod and go.sum of this tree alone. Programs that build others read EMBEDDED_NATS.
override GOFLAGS += "-overlay=$(chosen_dir)/overlay.json"
export EMBEDDED_NATS := $(or $(filter-out -,$(word 1,$(chosen))),$(chosen_dir))
ifneq ($(toolchain),)
override GOTOOLCHAIN := $(toolchain)
export GOTOOLCHAIN
endif
else ifeq ($(origin NATS)$(filter $(SHIPPING),$(MAKECMDGOALS)),file)
$(shell echo "cannot download $(toolchain): using the older nats-server in go.mod, which the gate does not approve" >&2)
else
$(error cannot download $(toolchain), which nats-server $(word 1,$(chosen)) needs ($(no_toolchain)); \
	check GOPROXY, or put $(toolchain) on your PATH)
endif
endif

PROCS_FLAG = $(if $(PROCS),--procs $(PROCS))
POLICY_FLAG = $(call guards,POLICY)$(if $(POLICY),--policy "$(POLICY)")
RESUME_FLAG = $(if $(call on,$(RESUME)),--resume)
# A resumed run knows its system under test.
SUT_FLAG = $(if $(and $(RESUME_FLAG),$(filter file,$(origin SUT))),,--sut $(SUT))
RUN_FLAGS = $(SUT_FLAG) --out $(OUT) $(PROCS_FLAG) --backend $(BACKEND) \
	$(RESUME_FLAG) $(if $(call on,$(FAIL_FAST)),--fail-fast) \
	$(or $(SCENARIO),$(DEFAULT_SCENARIO)) $(if $(SEED),--seed $(SEED)) $(if $(call on,$(FULL)),--full) \
	$(if $(FOR),--for $(FOR)) $(if $(call on,$(ALLOW_QUORUM_LOSS)),--allow-quorum-loss) \
	$(if $(ONLY_FAULTS),--only-faults $(ONLY_FAULTS)) $(if $(SHARD),--shard $(SHARD)) $(if $(RUN_ID),--run-id $(RUN_ID)) \
	$(if $(REGRESSIONS),--regressions "$(REGRESSIONS)") $(if $(PREVIOUS),--previous "$(PREVIOUS)") \
	$(call guards,REGRESSIONS PREVIOUS)
