# A line '##@ TITLE' begins a group, and '## TEXT' behind a target describes it.
.PHONY: help
help:
	@awk -F ':[^#]*## ' '/^##@ / { printf "%s%s:\n", groups++ ? "\n" : "", substr($$0, 5) } \
		/^[a-z-]+:[^#]*## / { printf "  make %-15s%s\n", $$1, $$2 }' $(MAKEFILE_LIST)
	@echo
	@echo "Examples:"
	@echo "  make chaos SCENARIO=founding              the quick first run: six families of scenarios"
	@echo "  make chaos SCENARIO=node-kill SEED=7      one scenario again"
	@echo "  make chaos FAIL_FAST=1                    stop at the first failure"
	@echo "  make chaos RESUME=1                       go on after Ctrl-C or a kill; also for nightly"
	@echo "  make chaos SUT=nats-server@v2.15.3        the same faults on plain nats-server"
	@echo "  make chaos NATS=newest                    the daemon with the server that packages have; for every target"
	@echo "  make chaos FULL=1 PROCS=1                 the whole product, timing figures comparable"
	@echo "  make chaos SCENARIO=random-faults FOR=10m SEED=7  faults that the seed draws"
	@echo "  make soak N=100 FOR=20s                   the same on 100 clusters, one seed after the other"
