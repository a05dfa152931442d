.PHONY: faults track-record benchmark mutants pairs bench record-cost

##@ Measure the harness and the daemon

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

PAIRS = CGO_ENABLED=0 $(GO_TEST) -trimpath -count=1 -timeout 60m -tags long ./scenarios/simulated \
	-run NoSettingHidesALoss -all-pairs
pairs: ## each pair of a stream's settings, simulated: no false alarm, and no missed loss or stall
	@$(PAIRS)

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

record-cost: ## record the counts that the scenario cost uses without a previous release
	CGO_ENABLED=0 $(GO) test -trimpath -count=1 -timeout 30m ./scenarios/internal/catalogue/cost -run TestRecordHas -record
