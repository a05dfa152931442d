package bugs

// Parts of the texts of failures. The model puts the options and the past of a stream in brackets:
// "S1 [R3, file, max_msgs; after edit of max_msgs, restart]".
const (
	replicated = `\[R[2-5], [^\]]*`
	then       = `[^\]]*` // later in the same brackets
	// removedElsewhere is said of replicas that have stored the same sequences.
	removedElsewhere = `lacks (old messages|messages in the middle|bytes)|has other messages`
	// cameBack is said of a message that a client reads after its removal.
	cameBack = `later had it again|after it was gone`
)

// ofReplay are the bugs in which replicas apply the same Raft log in different ways.
func ofReplay() []Bug {
	const limit = `(max_msgs|max_bytes|max_msgs_per_subject|max_age|subject_delete_marker_ttl|discard_new|` +
		`sealed|allow_rollup_hdrs)`
	const edited, transformed = replicated + `edit of ` + limit + `\b`, replicated + `edit of subject_transform`
	return []Bug{{
		ID: "limit-change", Link: kept + "limit-change.json", Releases: unfixed, Membershipd: true, Damages: true,
		What: "a replica applies its Raft log with the limits of now, not with those at the time of each entry",
		Signatures: []Signature{
			{Name: stall, Text: []string{`LIMITED: the replica on \w+ lacks old messages`}, Features: []string{`^limits$`}},
			{Name: differ, Text: []string{edited, removedElsewhere}},
			{Name: `model-allows-not-removed`,
				Text: []string{edited + then + `restart`, `after ` + limit + `|expiry|` + cameBack}},
			{Name: `model-allows-consumer-skipped`, Text: []string{edited + then + `restart`, `never delivered`}},
		},
	}, {
		ID: "transform-change", Link: drawn + "transform-change.json",
		Releases: unfixed, Membershipd: true, Damages: true,
		What: "a replica applies its Raft log with the subject transform of now, and changes the subjects of messages",
		Signatures: []Signature{
			{Name: differ, Text: []string{transformed, `has other messages`}},
			{Name: differ,
				Text: []string{transformed, replicated + `(max_msgs_per_subject|allow_rollup|interest|workqueue|filtered)`,
					removedElsewhere}},
			{Name: `model-allows-content-changed`, Text: []string{transformed, `under the subject`}},
			{Name: `model-allows-(sequence-reused|wrong-state)`,
				Text: []string{transformed, `different messages|of the subject`}},
		},
	}, {
		ID: "delete-ahead", Link: drawn + "delete-ahead.json",
		Releases: unfixed, Membershipd: true, Damages: true,
		What: "a refused deletion of a future sequence removes that message when a replica replays its Raft log",
		Signatures: []Signature{
			{Name: differ + `|model-allows-acked-missing`,
				Text: []string{replicated + `deletion ahead` + then + `restart`, removedElsewhere + `|nothing removed`}},
		},
	}, {
		ID: "expired-replayed", Link: unkept, Releases: unfixed, Membershipd: true, Damages: true,
		What: "a replica stores expired messages again from its Raft log, and keeps them for another max_age",
		Signatures: []Signature{
			{Name: `model-allows-not-removed`, Text: []string{replicated + `max_age` + then + `restart`, `expiry|` + cameBack}},
		},
	}, {
		ID: "scaled", Link: page + "#clean-on-membershipd", Releases: unfixed, Damages: true,
		What: "a stream that got more replicas elects no leader after a restart: each replica waits for a catch-up",
		Signatures: []Signature{
			{Name: stall + `|.*-stalled`,
				Logs: []string{`remapping for '\w+ > STREAM' from "S-R1`, `> STREAM': catchup aborted, no leader`}},
		},
	}, {
		ID: "purge-keep", Link: drawn + "purge-keep.json",
		Releases: unfixed, Membershipd: true, Damages: true,
		What: "a replica that replays its Raft log skips a purge with keep, and keeps those messages",
		Signatures: []Signature{
			{Name: differ, Text: []string{replicated + `purge with keep` + then + `restart`, removedElsewhere}},
			{Name: `model-allows-not-removed`,
				Text: []string{replicated + `purge with keep` + then + `restart`, `after a purge with keep|` + cameBack}},
		},
	}, {
		ID: "interest-race", Link: drawn + "interest-race.json",
		Releases: unfixed, Membershipd: true, Damages: true,
		What: "each replica of an interest stream decides by its consumers of the moment whether it stores a message",
		Signatures: []Signature{
			{Name: differ, Text: []string{replicated + `interest` + then + `change of consumers`, removedElsewhere}},
			{Name: differ, Text: []string{replicated + `edit of retention`, removedElsewhere}},
		},
	}}
}

// ofStreams are the other bugs of streams that the generator finds.
func ofStreams() []Bug {
	const mirror, stalled = replicated + `mirror\b`, stall + `|model-allows-.*-stalled`
	powerLoss := []string{`power|torn-write`}
	const immortal = `\[R\d, file` + then + `TTL never` + then + `restart`
	return []Bug{{
		ID: "limit-forgotten", Link: drawn + "limit-forgotten.json",
		Releases: unfixed, Membershipd: true, Damages: true,
		What: "a limit writes no tombstones, so its messages are back after a crash if there is room for them",
		Signatures: []Signature{
			{Name: `model-allows-(not-removed|condition-ignored)`, Text: []string{`, file.*has room for it again`}},
			{Name: differ, Text: []string{`, file` + then + `room under a limit` + then + `restart`, removedElsewhere}},
		},
	}, {
		ID: "never-expires", Link: drawn + "never-expires.json",
		Releases: unfixed, Membershipd: true, Damages: true,
		What: "a server that starts applies max_age to messages with the TTL never",
		Signatures: []Signature{
			{Name: differ, Text: []string{immortal, `lacks old messages`}},
			{Name: `model-allows-acked-missing`, Text: []string{immortal, `with the TTL never`}},
		},
	}, {
		ID: "schedule-crash", Link: drawn + "schedule-crash.json",
		Releases: unfixed, Membershipd: true,
		What: "a single replica fires a schedule again if it crashes before it has removed the schedule",
		Signatures: []Signature{
			{Name: `model-allows-schedule-fired-twice`, Text: []string{`\[R1, file.* 2 times. A node crashed right after`}},
		},
	}, {
		ID: "expected-id", Link: page + "#with-a-clean-release", Releases: []Span{{From: "v2.15.2"}},
		Damages: true,
		What:    "one publish with a wrong Nats-Expected-Last-Msg-Id stops a replicated stream",
		Signatures: []Signature{
			{Name: stalled, Logs: []string{`> STREAM': last msgid mismatch`}},
			{Name: `assertions-hold-assertion-failed`, Text: []string{`last msgid mismatch`}},
		},
	}, {
		ID: "expected-wildcard", Link: drawn + "expected-wildcard.json",
		Releases: unfixed, Membershipd: true,
		What: "a replicated stream ignores publishes in flight when it checks the last sequence of a wildcard filter",
		Signatures: []Signature{
			{Name: `model-allows-condition-ignored`, Text: []string{replicated + `.* its wildcard filter was at`}},
		},
	}, {
		ID: "mirror-start", Link: drawn + "mirror-start.json",
		Releases: unfixed, Membershipd: true, Damages: true,
		What: "only the leader of an empty mirror moves its first sequence, and the next gap stops the followers",
		Signatures: []Signature{
			{Name: stalled + `|` + differ,
				Logs: []string{`failed to apply delete range .*> STREAM': expected sequence does not match store`}},
			{Name: differ, Text: []string{mirror + `.* lacks the last`, `(has 0 messages.*){2}`}},
			{Name: `assertions-hold-assertion-failed`, Text: []string{`last sequence mismatch.*` + mirror}},
		},
	}, {
		ID: "mirror-unlimited", Link: drawn + "mirror-unlimited.json",
		Releases: unfixed, Membershipd: true,
		What: "a replicated mirror that discards new messages ignores its limits",
		Signatures: []Signature{
			{Name: `model-allows-over-limit`, Text: []string{replicated + `discard_new` + then + `mirror`}},
		},
	}, {
		ID: "emptied-store", Link: drawn + "emptied-store.json",
		Releases: unfixed, Membershipd: true, Damages: true,
		What: "a power failure takes the last sequence of an emptied stream; a majority of such replicas elects no leader",
		Signatures: []Signature{
			{Name: stalled + `|raft-rules-election-stalled`, Steps: powerLoss,
				Logs: []string{`(?s)Restored 0 messages for stream '\w+ > STREAM'.*> STREAM' resetting first sequence.*` +
					`> STREAM': catchup aborted, no leader`}},
		},
	}, {
		ID: "power-hole", Link: unkept, Releases: unfixed, Damages: true,
		What: "a power failure leaves unwritten pages inside a block, and the replica does not refill them from its log",
		Signatures: []Signature{
			{Name: stall + `|replicas-agree-.*|model-allows-.*`, Text: []string{replicated}, Steps: powerLoss,
				Logs: []string{`Filestore \[STREAM\] indexCacheBuf corrupt record state .* rl 0 `}},
		},
	}, {
		ID: "memory-leaderless", Link: drawn + "memory-leaderless.json",
		Releases: unfixed, Membershipd: true, Damages: true,
		What: "a stream in memory elects no leader if its leader restarts while a replica catches up",
		Signatures: []Signature{
			{Name: stalled, Text: []string{replicated + `memory` + then + `restart`},
				Logs: []string{`(?s)(> STREAM': catchup aborted, no leader.*){5}`}},
		},
	}, {
		ID: "compressed-block", Link: drawn + "compressed-block.json",
		Releases: unfixed, Membershipd: true, Damages: true,
		What: "a block of a compressed stream becomes unreadable after a restart or a failed write",
		Signatures: []Signature{
			{Name: stall + `|replicas-agree-.*|no-unplanned-exit-exited|model-allows-.*`,
				Logs: []string{`STREAM['\]].*error reading compression reader`}},
		},
	}, {
		ID: "sealed-invalid", Link: drawn + "sealed-invalid.json",
		Releases: unfixed, Membershipd: true, Damages: true,
		What: "a sealed stream with schedules or delete markers does not start again: its configuration is invalid",
		Signatures: []Signature{
			{Name: stalled + `|model-allows-.*-lost`, Text: []string{`edit of sealed|, sealed`},
				Logs: []string{`> STREAM'.*(scheduling cannot use discard new|can not cancel deny purge)`}},
		},
	}, {
		ID: "batch-at-limit", Link: drawn + "batch-at-limit.json",
		Releases: unfixed, Membershipd: true, Damages: true,
		What: "a single replica stores only a part of an atomic batch when the server's storage limit is reached",
		Signatures: []Signature{
			{Name: `model-allows-(batch-.*|sequence-reused|acked-missing)`, Text: []string{`\[R1, ` + then + `allow_atomic`},
				Logs: []string{`resource limits exceeded for server`}},
		},
	}, {
		ID: "async-metadata", Link: drawn + "async-metadata.json",
		Releases: unfixed, Damages: true,
		What: "persist_mode async syncs neither keys nor metadata: after a power failure the stream fails, or its server",
		Signatures: []Signature{
			{Name: stalled + `|no-unplanned-exit-panicked`, Logs: []string{`\(\*fileStore\)\.recoverAEK`},
				Steps: powerLoss, Features: []string{`^persist_async$`}},
			{Name: stalled, Text: []string{`persist_mode`, `error creating store|could not be recovered`}, Steps: powerLoss},
		},
	}, {
		ID: "restore-stalled", Link: drawn + "restore-stalled.json",
		Releases: unfixed, Membershipd: true, Damages: true,
		What: "a restore that a fault interrupts leaves a failed assignment, and its node stays unhealthy",
		Signatures: []Signature{
			{Name: stalled, Logs: []string{`restore for stream '\w+ > STREAM' is stalled`}},
		},
	}, {
		ID: "restored-peer", Link: drawn + "restored-peer.json",
		Releases: unfixed, Membershipd: true, Damages: true,
		What: "a node that joins a restored stream does not create its replica",
		Signatures: []Signature{
			{Name: stall, Text: []string{replicated + `restore.*a replica is missing`}},
		},
	}}
}
