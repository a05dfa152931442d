# The four targets that most people need. 'make help' lists all, and .ci/make has the others with their variables.

##@ Begin here

# Shards and full runs are of all scenarios, and a resumed run knows its scenarios.
chaos: DEFAULT_SCENARIO = $(if $(SHARD)$(call on,$(FULL) $(RESUME)),,founding)
chaos: bin/chaos ## run the core scenarios and write proofs to OUT (default proofs/)
	@$(CHAOS) run $(RUN_FLAGS)

test: ## run the quick tests; with CI=true, a test that lacks Docker, root or a tool fails instead of skipping
	@echo "testing every package; the first results take a minute or two"
	@$(TIER) -p 6 $(SLOWEST) ./...
ifeq ($(filter test-all,$(MAKECMDGOALS)),)
	@echo "left to 'make test-all': $(words $(LONG_TESTS)) long tests (simulated clusters, other programs, slow faults)"
endif

# The gate decides about a run that did not pass. Any other error stops make, or an older run could pass the gate.
gate: override RESUME =
gate: bin/chaos ## run what the gate still requires of this source, then decide whether it may be deployed
	@$(CHAOS) run --for-gate$(if $(POLICY),="$(POLICY)")$(call guards,POLICY) $(RUN_FLAGS) \
		|| { code=$$?; [ $$code = 1 ] || [ $$code = 3 ]; }
	@$(CHAOS) gate $(POLICY_FLAG) --build-of "$(SUT)" $(OUT)

# Each build in the nightly run selects its Go toolchain: the pinned one, the installed one, or the one in its go.mod.
nightly nightly-report: OUT = proofs-nightly
nightly: bin/chaos ## run every scenario, compare with nats-server, apply the gate and write the matrix page (SHARD=1/3 SEED=7)
	@GOTOOLCHAIN=auto GOFLAGS= $(CHAOS) nightly --out $(OUT) $(PROCS_FLAG) $(if $(SEED),--seed $(SEED)) $(if $(SHARD),--shard $(SHARD)) \
		$(call guards,EXPLORE)$(if $(EXPLORE),--explore $(EXPLORE)) $(POLICY_FLAG) $(RESUME_FLAG)
	@$(if $(filter-out 1/%,$(SHARD)),,GOFLAGS= $(PAIRS))

.PHONY: chaos test gate nightly
.DEFAULT_GOAL := help
include .ci/make/settings.mk .ci/make/runs.mk .ci/make/tests.mk .ci/make/build.mk .ci/make/upkeep.mk .ci/make/help.mk
