package bugs

// ofConsumers are the bugs of consumers and subscriptions that the generator finds.
func ofConsumers() []Bug {
	const consumer = `^Consumer \w+ \[` + then
	return []Bug{{
		ID: "filter-ignored", Link: drawn + "filter-ignored.json",
		Releases: unfixed, Membershipd: true,
		What: "last_per_subject ignores a filter that covers the stream's subjects, although the stream holds others",
		Signatures: []Signature{
			{Name: `model-allows-(not-selected|consumer-miscounted)`, Text: []string{
				consumer + `deliver_last_per_subject` + then + `filter_subject`, `, file` + then + `(sources|subject_transform)`}},
		},
	}, {
		ID: "last-deleted", Link: unkept, Releases: unfixed, Membershipd: true,
		What: "the deliver policy last begins at the first message if the last block of its filter has lost all matches",
		Signatures: []Signature{
			{Name: `model-allows-(not-selected|consumer-miscounted)`,
				Text:     []string{consumer + `deliver_last, ` + then + `filter_subject`, `, file`},
				Features: []string{`^(blocks|compression|bulk)$`}},
		},
	}, {
		ID: "queue-refiltered", Link: drawn + "queue-refiltered.json",
		Releases: unfixed, Membershipd: true,
		What: "a cluster accepts an edit that makes the filters of two consumers of a work queue overlap",
		Signatures: []Signature{
			{Name: `model-allows-work-queue-shared`, Text: []string{`edit of filter`}},
		},
	}, {
		ID: "pending-replayed", Link: drawn + "pending-replayed.json",
		Releases: unfixed, Membershipd: true,
		What: "num_pending counts delivered messages again when the stream's replica catches up with its consumer",
		Signatures: []Signature{
			{Name: `model-allows-consumer-miscounted`,
				Text: []string{consumer + `fault`, `stream \w+ ` + replicated, `num_pending of \d+, but at most`}},
		},
	}, {
		ID: "pending-refiltered", Link: unkept, Releases: unfixed, Membershipd: true,
		What: "num_pending does not follow the stream after an edit has removed the consumer's filter",
		Signatures: []Signature{
			{Name: `model-allows-consumer-miscounted`, Text: []string{consumer + `edit of filter`, `has a num_pending`}},
		},
	}, {
		ID: "queue-bounce", Link: unkept, Releases: unfixed, Membershipd: true,
		What: "a node whose queue subscriber has just left routes the message back, and plain subscribers get it twice",
		Signatures: []Signature{
			{Name: `model-allows-core-duplicated`, Text: []string{`\[plain`}, Features: []string{`^queue_groups$`}},
		},
	}, {
		ID: "ack-all-removed", Link: unkept, Releases: unfixed, Membershipd: true,
		What: "with the ack policy all, the removal of a delivered message acknowledges all before it",
		Signatures: []Signature{
			{Name: `model-allows-consumer-skipped`,
				Text: []string{consumer + `ack_all`, `A later message may have been removed`}},
		},
	}, {
		ID: "paced-skip", Link: drawn + "paced-skip.json",
		Releases: unfixed, Membershipd: true,
		What: "a consumer with the replay policy original skips the message that it holds back when its leader changes",
		Signatures: []Signature{
			{Name: `model-allows-consumer-skipped`,
				Text: []string{consumer + `replay_original` + then + `fault`, `delivered 0 times`}},
		},
	}, {
		ID: "recreated-consumer", Link: unkept, Releases: unfixed, Membershipd: true,
		What: "a node that replays the deletion and a new creation of a consumer takes them for an edit, and stays unready",
		Signatures: []Signature{
			{Name: stall, Text: []string{`nodes are ready`}, Features: []string{`^consumer_recreate$`},
				Errors: []string{`Consumer create failed during update .* can not be updated`}},
		},
	}, {
		ID: "purge-floor", Link: unkept, Releases: unfixed, Membershipd: true,
		What: "a filtered purge moves the ack floor of a consumer past messages of other subjects",
		Signatures: []Signature{
			{Name: `model-allows-consumer-skipped`, Text: []string{`filtered purge.*is done with sequence`}},
		},
	}}
}
