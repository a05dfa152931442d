.PHONY: list simulate explore matrix soak nightly-report verify doctor sweep

##@ More runs, and their proofs

list: bin/chaos ## scenarios
	@$(CHAOS) list

simulate: BACKEND = simulation
simulate: OUT = proofs-simulated
simulate: bin/chaos ## the same scenarios on simulated machines, in a few minutes: before each commit
	@$(CHAOS) run $(RUN_FLAGS)

explore: bin/chaos ## search for unknown faults on simulated clusters (FOR=10m AGAINST=../baseline)
	@$(CHAOS) explore --sut $(SUT) $(call guards,AGAINST)$(if $(AGAINST),--against $(AGAINST)) \
		$(if $(FOR),--for $(FOR)) $(if $(SEED),--seed $(SEED))

matrix: bin/chaos ## scenarios x systems under test (SUTS=a,b), drawn as a table
	@$(CHAOS) matrix --suts $(SUTS) --out $(OUT) $(PROCS_FLAG) --backend $(BACKEND) \
		$(SCENARIO) $(if $(SEED),--seed $(SEED)) $(if $(call on,$(FULL)),--full)

soak: bin/chaos ## N rounds of random faults (or of SCENARIO), each on a new cluster
	@$(CHAOS) soak --rounds $(N) $(PROCS_FLAG) --sut $(SUT) --out $(OUT) --backend $(BACKEND) $(SCENARIO) \
		$(if $(SEED),--seed $(SEED)) $(if $(FOR),--for $(FOR)) $(if $(call on,$(ALLOW_QUORUM_LOSS)),--allow-quorum-loss)

nightly-report: bin/chaos ## join, verify and gate the shards of a night, and draw its page
	@$(CHAOS) nightly --out $(OUT) --report $(POLICY_FLAG)

verify: bin/chaos ## check every bundle in OUT, and every one that its index lists, again from its own evidence
	@$(CHAOS) verify $(OUT)

##@ This machine

doctor: bin/chaos ## what this machine can do
	@$(CHAOS) doctor

sweep: bin/chaos ## remove what dead runs left
	@$(CHAOS) sweep
