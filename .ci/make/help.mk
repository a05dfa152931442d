# A line '##@ TITLE' begins a group, and '## TEXT' behind a target describes it.
.PHONY: help
help:
	@awk -F ':[^#]*## ' '/^##@ / { printf "%s%s:\n", groups++ ? "\n" : "", substr($$0, 5) } \
		/^[a-z-]+:[^#]*## / { printf "  make %-15s%s\n", $$1, $$2 }' $(MAKEFILE_LIST)
	@echo
	@echo "Examples:"
	@echo "  make chaos SCENARIO=default               run every scenario that the gate requires, as a new run"
	@echo "  make chaos SCENARIO=node-kill SEED=7      rerun one scenario with a given seed"
	@echo "  make chaos FAIL_FAST=1                    stop at the first failure"
	@echo "  make chaos RESUME=1                       resume after Ctrl-C or a kill (also for nightly)"
	@echo "  make chaos SUT=nats-server@v2.15.3        test plain nats-server instead of membershipd"
	@echo "  make chaos NATS=v2.15.3                   embed this nats-server instead of the newest (any target)"
	@echo "  make chaos FULL=1 PROCS=1                 run all scenarios, one cluster at a time, for comparable timings"
	@echo "  make chaos SCENARIO=random-faults FOR=10m SEED=7  inject random faults for 10 minutes"
	@echo "  make soak N=100 FOR=20s                   inject random faults into 100 clusters, each with its own seed"
