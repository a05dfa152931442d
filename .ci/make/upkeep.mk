.PHONY: faults track-record benchmark mutants pairs bench record-cost

##@ Measure the harness and the daemon

faults: bin/chaos ## inject every kind of fault into a real cluster and print its measured effect
	@$(CHAOS) faults --sut $(SUT) --out $(OUT) $(PROCS_FLAG) --backend $(BACKEND) $(if $(SEED),--seed $(SEED))

track-record: bin/chaos ## reproduce published nats-server bugs and update their table (BUG=6888 BACKEND=simulation REPEAT=10)
	@$(CHAOS) track-record --out $(OUT)/track-record --backend $(BACKEND) $(if $(REPEAT),--repeat $(REPEAT)) \
		$(PROCS_FLAG) $(if $(BUG),--bug $(BUG)) $(if $(SEED),--seed $(SEED))

benchmark: bin/chaos ## count the known nats-server bugs that an unguided search finds (RUNS=1000 on each release, HELD_OUT=1)
	@$(CHAOS) track-record --explore $(RUNS) --out $(OUT) --procs $(or $(PROCS),6) $(if $(call on,$(HELD_OUT)),--held-out) \
		$(if $(SEED),--seed $(SEED))

mutants: bin/chaos ## plant one bug per build in membershipd and check that the harness finds each (MUTANT=cas-ignored, or workarounds)
	@$(CHAOS) mutants --out $(OUT)/track-record --backend $(BACKEND) \
		$(if $(MUTANT),--mutant $(MUTANT)) $(if $(SEED),--seed $(SEED))

PAIRS = CGO_ENABLED=0 $(GO_TEST) -trimpath -count=1 -timeout 60m -tags long ./scenarios/internal/run/simulated \
	-run NoSettingHidesALoss -all-pairs
pairs: ## simulate each pair of stream settings; check for false positives and for missed losses or stalls
	@$(PAIRS)

comma := ,
bench_rows = $(subst $(comma), ,$(ROWS))
size_rows = $(filter-out sync failover,$(bench_rows))
rounds = $(if $(ROUNDS),--rounds $(ROUNDS))
bench: bin/chaos ## compare membershipd's speed with nats-server's (SCALE=1,10 needs 34 GB of disk; ROWS=sync,failover,start,idle; ROUNDS=9)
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

record-cost: ## record the counts that the 'cost' scenario uses if no previous release is available
	CGO_ENABLED=0 $(GO) test -trimpath -count=1 -timeout 30m ./scenarios/internal/catalogue/cost -run TestRecordHas -record
