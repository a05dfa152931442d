package bugs

// This file lists signatures of known nats-server bugs, so that exploration can tell a known failure from a new one. A
// bug matches a failure if one of its signatures does, and a signature matches if all its regular expressions do: Name
// against the failure's claim and code, Facts and Text as known.go explains, Features against the run's workload
// options, and Errors against the nodes' logs. program.KnownBug(ID) says what each bug does, and Membershipd is set if
// membershipd has the bug too.
//
// The names model-allows-* come from the model, the checker that knows which responses NATS may give. Its descriptions
// put options and history in brackets, as in "S1 [R3, file; after restart]".

// consumerBugs returns the consumer and subscription bugs that the jetstream workload finds.
func consumerBugs() []Bug {
	// consumer + `x` matches a consumer with the option x. The consumer's brackets come before its stream's.
	const consumer = `^[^\[]*\[` + laterInBrackets
	return []Bug{{
		ID: "filter-ignored",
		Signatures: []Signature{
			{Name: `model-allows-(not-selected|consumer-miscounted)`, Text: []string{
				consumer + `deliver_last_per_subject` + laterInBrackets + `filter_subject`,
				`, file` + laterInBrackets + `(sources|subject_transform)`}},
		},
	}, {
		ID: "last-deleted",
		Signatures: []Signature{
			{Name: `model-allows-(not-selected|consumer-miscounted)`,
				Text:     []string{consumer + `deliver_last, ` + laterInBrackets + `filter_subject`, `, file`},
				Features: []string{`^(blocks|compression|bulk)$`}},
		},
	}, {
		ID: "queue-refiltered",
		Signatures: []Signature{
			{Name: `model-allows-work-queue-shared`, Text: []string{`edit of filter`}},
		},
	}, {
		ID: "pending-replayed", Membershipd: true,
		Signatures: []Signature{
			{Name: `model-allows-consumer-miscounted`,
				// replicatedStream matches the start of the brackets if there are several replicas.
				Text: []string{consumer + `fault`, replicatedStream}, Facts: []string{`pending-high`}},
		},
	}, {
		ID: "pending-refiltered",
		Signatures: []Signature{
			{Name: `model-allows-consumer-miscounted`, Text: []string{consumer + `edit of filter`},
				Facts: []string{`pending-(low|high)`}},
		},
	}, {
		ID: "queue-bounce", Membershipd: true,
		Signatures: []Signature{
			{Name: `model-allows-core-duplicated`, Text: []string{`\[plain`}, Features: []string{`^queue_groups$`}},
			{Name: `model-allows-core-reordered`, Text: []string{`\[queue group`}, Features: []string{`^queue_groups$`}},
		},
	}, {
		ID: "ack-all-removed",
		Signatures: []Signature{
			{Name: `model-allows-consumer-skipped`,
				Text: []string{consumer + `ack_all`}, Facts: []string{`later-removed`}},
		},
	}, {
		ID: "paced-skip",
		Signatures: []Signature{
			{Name: `model-allows-consumer-skipped`,
				Text: []string{consumer + `replay_original` + laterInBrackets + `fault`}, Facts: []string{`no-attempt`}},
		},
	}, {
		ID: "paced-redelivery",
		Signatures: []Signature{
			{Name: `model-allows-acked-redelivered`, Text: []string{consumer + `replay_original`}, Facts: []string{`held-back`}},
		},
	}, {
		ID: "recreated-consumer",
		Signatures: []Signature{
			{Name: stallFailures, Facts: []string{`node-not-ready`}, Features: []string{`^consumer_recreate$`},
				Errors: []string{`Consumer create failed during update .* can not be updated`}},
		},
	}, {
		ID: "purge-floor",
		Signatures: []Signature{
			{Name: `model-allows-consumer-skipped`, Text: []string{`filtered purge`}, Facts: []string{`unacked-done`}},
			{Name: `model-allows-acked-redelivered`, Text: []string{`filtered purge` + laterInBrackets + `restart`}},
		},
	}, {
		ID: "redelivered-stays", Membershipd: true,
		Signatures: []Signature{
			{Name: `model-allows-consumer-diverged`, Text: []string{consumer + `ack_all`,
				`\[[^\]]* 0 unacknowledged, [1-9]\d* redelivered`}, Facts: []string{`redelivered`}},
		},
	}}
}
