# The four targets that most people need. 'make help' lists all, and .ci/make has the others with their variables.

##@ Begin here

chaos: bin/chaos ## run the chaos scenarios and write proofs to OUT (default proofs/)
	@$(CHAOS) run $(RUN_FLAGS)

test: ## run the quick tests; with CI=true, a test that lacks Docker, root or a tool fails instead of skipping
	@echo "testing every package; the first results take a minute or two"
	@$(TIER) -p 6 $(SLOWEST) ./...
ifeq ($(filter test-all,$(MAKECMDGOALS)),)
	@echo "left to 'make test-all': $(words $(LONG_TESTS)) long tests (simulated clusters, other programs, slow faults)"
endif

gate: bin/chaos ## decide from the proofs in OUT whether the current source may be deployed (use the run's SUT and NATS)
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
