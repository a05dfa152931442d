.PHONY: list simulate explore matrix soak nightly-report verify doctor sweep

##@ Other runs, and proofs

list: bin/chaos ## list the scenarios
	@$(CHAOS) list

simulate: BACKEND = simulation
simulate: OUT = proofs-simulated
simulate: bin/chaos ## run the scenarios on simulated machines; takes a few minutes, so use it before each commit
	@$(CHAOS) run $(RUN_FLAGS)

explore: bin/chaos ## search for unknown bugs on simulated clusters (FOR=10m AGAINST=../baseline)
	@$(CHAOS) explore --sut $(SUT) $(call guards,AGAINST)$(if $(AGAINST),--against $(AGAINST)) \
		$(if $(FOR),--for $(FOR)) $(if $(SEED),--seed $(SEED))

matrix: bin/chaos ## run the scenarios on several builds and show a table (SUTS=a,b)
	@$(CHAOS) matrix --suts $(SUTS) --out $(OUT) $(PROCS_FLAG) --backend $(BACKEND) \
		$(SCENARIO) $(if $(SEED),--seed $(SEED)) $(if $(call on,$(FULL)),--full)

soak: bin/chaos ## run N rounds of random faults (or of SCENARIO), each on a new cluster
	@$(CHAOS) soak --rounds $(N) $(PROCS_FLAG) --sut $(SUT) --out $(OUT) --backend $(BACKEND) $(SCENARIO) \
		$(if $(SEED),--seed $(SEED)) $(if $(FOR),--for $(FOR)) $(if $(call on,$(ALLOW_QUORUM_LOSS)),--allow-quorum-loss)

nightly-report: bin/chaos ## merge and verify the shards of a nightly run, apply the gate and write the matrix page
	@$(CHAOS) nightly --out $(OUT) --report $(POLICY_FLAG)

verify: bin/chaos ## verify every bundle that is in OUT or listed in its index
	@$(CHAOS) verify $(OUT)

##@ This machine

doctor: bin/chaos ## check which scenarios this machine can run
	@$(CHAOS) doctor

sweep: bin/chaos ## remove containers and folders left by killed runs
	@$(CHAOS) sweep
