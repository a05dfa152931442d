# The four targets that most people need. 'make help' lists all, and .ci/make has the others with their variables.

##@ Begin here

chaos: bin/chaos ## break clusters in containers, and write proofs to OUT (default proofs/)
	@$(CHAOS) run $(RUN_FLAGS)

test: ## the quick tests of every package; with CI=true, a skip for lack of Docker, root or a tool fails
	@echo "testing every package; the first results take a minute or two"
	@$(TIER) -p 6 $(SLOWEST) ./...
ifeq ($(filter test-all,$(MAKECMDGOALS)),)
	@echo "left to 'make test-all': $(words $(LONG_TESTS)) long tests (simulated clusters, other programs, slow faults)"
endif

gate: bin/chaos ## pass or stop a deploy on the proofs in OUT, which must be of today's source (SUT and NATS as for the run)
	@$(CHAOS) gate $(POLICY_FLAG) $(if $(NATS),--build "$(DAEMON)",--build-of "$(SUT)") $(OUT)

# Each build of the night gets its own Go: that of its pin, the installed one, or the one that it asks for.
nightly nightly-report: OUT = proofs-nightly
nightly: bin/chaos ## every scenario on containers, nats-server beside it, the gate and the matrix page (SHARD=1/3 SEED=7)
	@GOTOOLCHAIN=auto GOFLAGS= $(CHAOS) nightly --out $(OUT) $(PROCS_FLAG) $(if $(SEED),--seed $(SEED)) $(if $(SHARD),--shard $(SHARD)) \
		$(call guards,EXPLORE)$(if $(EXPLORE),--explore $(EXPLORE)) $(POLICY_FLAG) $(RESUME_FLAG)
	@$(if $(filter-out 1/%,$(SHARD)),,GOFLAGS= $(PAIRS))

.PHONY: chaos test gate nightly
.DEFAULT_GOAL := help
include .ci/make/settings.mk .ci/make/runs.mk .ci/make/tests.mk .ci/make/build.mk .ci/make/upkeep.mk .ci/make/help.mk
