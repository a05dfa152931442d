package bugs

// ofConsumers returns the consumer and subscription bugs that the jetstream workload finds.
func ofConsumers() []Bug {
	const consumer = `^Consumer \w+ \[` + then
	return []Bug{{
		ID: "filter-ignored", Membershipd: true,
		Signatures: []Signature{
			{Name: `model-allows-(not-selected|consumer-miscounted)`, Text: []string{
				consumer + `deliver_last_per_subject` + then + `filter_subject`, `, file` + then + `(sources|subject_transform)`}},
		},
	}, {
		ID: "last-deleted", Membershipd: true,
		Signatures: []Signature{
			{Name: `model-allows-(not-selected|consumer-miscounted)`,
				Text:     []string{consumer + `deliver_last, ` + then + `filter_subject`, `, file`},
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
				Text: []string{consumer + `fault`, `stream \w+ ` + replicated, `num_pending of \d+, but at most`}},
		},
	}, {
		ID: "pending-refiltered",
		Signatures: []Signature{
			{Name: `model-allows-consumer-miscounted`, Text: []string{consumer + `edit of filter`, `has a num_pending`}},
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
				Text: []string{consumer + `ack_all`, `A later message may have been removed`}},
		},
	}, {
		ID: "paced-skip", Membershipd: true,
		Signatures: []Signature{
			{Name: `model-allows-consumer-skipped`,
				Text: []string{consumer + `replay_original` + then + `fault`, `delivered 0 times`}},
		},
	}, {
		ID: "paced-redelivery", Membershipd: true,
		Signatures: []Signature{
			{Name: `model-allows-acked-redelivered`, Text: []string{consumer + `replay_original`, `holding the message back`}},
		},
	}, {
		ID: "recreated-consumer",
		Signatures: []Signature{
			{Name: stall, Text: []string{`nodes are ready`}, Features: []string{`^consumer_recreate$`},
				Errors: []string{`Consumer create failed during update .* can not be updated`}},
		},
	}, {
		ID: "purge-floor",
		Signatures: []Signature{
			{Name: `model-allows-consumer-skipped`, Text: []string{`filtered purge.*is done with sequence`}},
			{Name: `model-allows-acked-redelivered`, Text: []string{`filtered purge` + then + `restart`}},
		},
	}, {
		ID: "redelivered-stays", Membershipd: true,
		Signatures: []Signature{
			{Name: `model-allows-consumer-diverged`, Text: []string{consumer + `ack_all`,
				`disagree on the redelivered messages.* 0 unacknowledged, [1-9]\d* redelivered`}},
		},
	}}
}
