package bugs

// This file lists signatures of known nats-server bugs; bugs.go defines how they are matched. A bug matches a
// failure if one of its signatures does, and a signature matches if all its regular expressions do. Name is
// matched against the failure's "CLAIM-CODE", Facts against the IDs of the ways in which the
// promise was broken, Text against the names, options and quoted errors in its description, Steps against the run's
// faults, Features against its workloads and their options, and Errors and Logs against the nodes' logs, with STREAM
// standing for the affected stream. program.KnownBug(ID) says what each bug does.
//
// Membershipd means that membershipd has the bug too. Damages means that the bug also explains other failures of
// the same stream, such as stalls. The patterns stallFailures, divergenceFailures, lossFailure and followOnFailures are
// failure names from known.go.

// Patterns for failure texts. Most come from the claim "model-allows", which compares a run with a model of JetStream.
// Its texts have a stream's options and history in brackets: "S1 [R3, file, max_msgs; after edit of max_msgs,
// restart]".
const (
	replicatedStream = `\[R[2-5], [^\]]*`
	laterInBrackets  = `[^\]]*`
	// messageHistory matches the start of a lost message's history: "[the message; after deletion ahead, restart]".
	messageHistory = `\[the message; ` + laterInBrackets
)

// cameBack matches the facts of a message that a client read after it had been removed.
const cameBack = `came-back|gone`

// removedElsewhere matches the facts of replicas that stored the same sequences but now hold different messages.
var removedElsewhere = []string{`lacks-(old|middle|bytes)|other-messages`}

// replayBugs returns the bugs in which replicas apply the same Raft log in different ways.
func replayBugs() []Bug {
	const limit = `(max_msgs|max_bytes|max_msgs_per_subject|max_age|subject_delete_marker_ttl|discard_new|` +
		`sealed|allow_rollup_hdrs)`
	const edited, transformed = replicatedStream + `edit of ` + limit + `\b`,
		replicatedStream + `edit of subject_transform`
	return []Bug{{
		ID: "limit-change", Damages: true,
		Signatures: []Signature{
			{Name: stallFailures, Text: []string{`/LIMITED\b`}, Facts: []string{`lacks-old`},
				Features: []string{`^limits$`}},
			{Name: divergenceFailures, Text: []string{edited}, Facts: removedElsewhere},
			{Name: lossFailure,
				Text: []string{replicatedStream, messageHistory + `edit of max_(msgs|bytes|age)` + laterInBrackets + `restart`}},
			{Name: `model-allows-not-removed`,
				Text: []string{edited + laterInBrackets + `restart`}, Facts: []string{limit + `|expiry|` + cameBack}},
			{Name: `model-allows-consumer-skipped`, Text: []string{edited + laterInBrackets + `restart`},
				Facts: []string{`never-delivered`}},
		},
	}, {
		ID: "transform-change", Damages: true,
		Signatures: []Signature{
			{Name: divergenceFailures, Text: []string{transformed}, Facts: []string{`other-messages`}},
			{Name: divergenceFailures,
				Text:  []string{transformed, replicatedStream + `(max_msgs_per_subject|allow_rollup|interest|workqueue|filtered)`},
				Facts: removedElsewhere},
			{Name: `model-allows-content-changed`, Text: []string{transformed}, Facts: []string{`subject`}},
			{Name: `model-allows-(sequence-reused|wrong-state)`,
				Text: []string{transformed}, Facts: []string{`two-reads|subject-count`}},
		},
	}, {
		ID: "delete-ahead", Damages: true,
		Signatures: []Signature{
			{Name: divergenceFailures,
				Text: []string{replicatedStream + `deletion ahead` + laterInBrackets + `restart`}, Facts: removedElsewhere},
			{Name: lossFailure,
				Text: []string{replicatedStream, messageHistory + `deletion ahead` + laterInBrackets + `restart`}},
		},
	}, {
		ID: "expired-replayed", Damages: true,
		Signatures: []Signature{
			{Name: `model-allows-not-removed`,
				Text: []string{replicatedStream + `max_age` + laterInBrackets + `restart`}, Facts: []string{`expiry|` + cameBack}},
			{Name: `model-allows-consumer-skipped`,
				Text: []string{replicatedStream + `max_age` + laterInBrackets + `restart`}, Facts: []string{`outlived-expiry`}},
		},
	}, {
		ID: "scaled", Damages: true,
		Signatures: []Signature{
			{Name: stallFailures + `|.*-stalled`,
				Logs: []string{`remapping for '\w+ > STREAM' from "S-R1`, `> STREAM': catchup aborted, no leader`}},
		},
	}, {
		ID: "purge-keep", Damages: true,
		Signatures: []Signature{
			{Name: divergenceFailures,
				Text: []string{replicatedStream + `purge with keep` + laterInBrackets + `restart`}, Facts: removedElsewhere},
			{Name: `model-allows-not-removed`,
				Text:  []string{replicatedStream + `purge with keep` + laterInBrackets + `restart`},
				Facts: []string{`purge-keep|` + cameBack}},
		},
	}, {
		ID: "sealed-purge",
		Signatures: []Signature{
			{Name: `model-allows-not-removed`,
				Text:  []string{replicatedStream + `edit of sealed` + laterInBrackets + `restart`},
				Facts: []string{`purge|purge-keep`},
				Logs:  []string{`failed to purge stream "STREAM" .*: sealed stream`}},
		},
	}, {
		ID: "interest-race", Damages: true,
		Signatures: []Signature{
			{Name: divergenceFailures,
				Text: []string{replicatedStream + `interest` + laterInBrackets + `change of consumers`}, Facts: removedElsewhere},
			{Name: divergenceFailures, Text: []string{replicatedStream + `edit of retention`}, Facts: removedElsewhere},
		},
	}, {
		ID: "interest-moved", Damages: true,
		Signatures: []Signature{
			{Name: divergenceFailures, Text: []string{`interest`}, Facts: []string{`lacks-.*`},
				Logs: []string{`All consumers not online for .*> STREAM'`}},
		},
	}}
}

// streamBugs returns the other stream bugs that the jetstream workload finds.
func streamBugs() []Bug {
	const mirror, stalled = replicatedStream + `mirror\b`, stallFailures + `|model-allows-.*-stalled`
	powerLoss := []string{`power|torn-write`}
	zeroLengthRecord := []string{`Filestore \[STREAM\] indexCacheBuf corrupt record state .* rl 0 `}
	unreadable := []string{`STREAM['\]].*error reading compression reader`}
	storageFull := []string{`resource limits exceeded for server`}
	const restartWithTTLNever = `\[R\d, file` + laterInBrackets + `TTL never` + laterInBrackets + `restart`
	return []Bug{{
		ID: "limit-forgotten", Damages: true,
		Signatures: []Signature{
			{Name: `model-allows-(not-removed|condition-ignored)`, Text: []string{`, file`}, Facts: []string{`room-again`}},
			{Name: divergenceFailures,
				Text:  []string{`, file` + laterInBrackets + `room under a limit` + laterInBrackets + `restart`},
				Facts: removedElsewhere},
		},
	}, {
		ID: "deleted-twice", Membershipd: true,
		Signatures: []Signature{
			{Name: `model-allows-wrong-state`,
				Text: []string{`, file` + laterInBrackets + `restart`}, Facts: []string{`deleted-twice`}},
		},
	}, {
		ID: "never-expires", Damages: true,
		Signatures: []Signature{
			{Name: divergenceFailures, Text: []string{restartWithTTLNever}, Facts: []string{`lacks-old`}},
			{Name: lossFailure, Text: []string{restartWithTTLNever}, Facts: []string{`ttl-never`}},
		},
	}, {
		ID: "schedule-crash",
		Signatures: []Signature{
			{Name: `model-allows-schedule-fired-twice`, Text: []string{`\[R1, file`}, Facts: []string{`twice`, `after-crash`}},
		},
	}, {
		ID: "expected-id", Damages: true,
		Signatures: []Signature{
			{Name: stalled, Logs: []string{`> STREAM': last msgid mismatch`}},
			{Name: `assertions-hold-assertion-failed`, Text: []string{`last msgid mismatch`}},
		},
	}, {
		ID: "expected-wildcard",
		Signatures: []Signature{
			{Name: `model-allows-condition-ignored`, Text: []string{replicatedStream}, Facts: []string{`newer-on-wildcard`}},
		},
	}, {
		ID: "mirror-start", Damages: true,
		Signatures: []Signature{
			{Name: stalled + `|` + divergenceFailures,
				Logs: []string{`failed to apply delete range .*> STREAM': expected sequence does not match store`}},
			{Name: divergenceFailures, Text: []string{mirror}, Facts: []string{`lacks-last-empty`}},
			{Name: `assertions-hold-assertion-failed`, Text: []string{`last sequence mismatch.*` + mirror}},
			{Name: `no-replica-reset-replica-reset`, Text: []string{mirror},
				Logs: []string{`entries to '.*> STREAM': last sequence mismatch`}},
		},
	}, {
		ID: "mirror-unlimited", Membershipd: true,
		Signatures: []Signature{
			{Name: `model-allows-over-limit`, Text: []string{replicatedStream + `discard_new` + laterInBrackets + `mirror`}},
		},
	}, {
		ID: "mirror-shifted", Membershipd: true,
		Signatures: []Signature{
			{Name: `model-allows-copy-differs`,
				Text:  []string{`^[^\[]*\[R1` + laterInBrackets + `discard_new` + laterInBrackets + `mirror`},
				Facts: []string{`other-message`}},
		},
	}, {
		ID: "emptied-store", Damages: true,
		Signatures: []Signature{
			{Name: stalled + `|raft-rules-election-stalled`, Steps: powerLoss,
				Logs: []string{`(?s)Restored 0 messages for stream '\w+ > STREAM'.*> STREAM' resetting first sequence.*` +
					`> STREAM': catchup aborted, no leader`}},
		},
	}, {
		ID: "power-hole", Damages: true,
		Signatures: []Signature{
			{Name: followOnFailures, Text: []string{replicatedStream}, Steps: powerLoss, Logs: zeroLengthRecord},
			{Name: lossFailure, Text: []string{replicatedStream, messageHistory + `power failure`}, Logs: zeroLengthRecord},
		},
	}, {
		ID: "memory-leaderless", Damages: true,
		Signatures: []Signature{
			{Name: stalled, Text: []string{replicatedStream + `memory` + laterInBrackets + `restart`},
				Logs: []string{`(?s)(> STREAM': catchup aborted, no leader.*){5}`}},
		},
	}, {
		ID: "compressed-block", Damages: true,
		Signatures: []Signature{
			{Name: followOnFailures + `|no-unplanned-exit-exited`, Logs: unreadable},
			{Name: lossFailure, Text: []string{messageHistory + `restart`}, Logs: unreadable},
			{Name: `model-allows-(stream|consumer)-lost`,
				Logs: []string{`Error recreating stream "STREAM": error reading compression reader`}},
		},
	}, {
		ID: "sealed-invalid", Damages: true,
		Signatures: []Signature{
			{Name: stalled + `|model-allows-.*-lost`, Text: []string{`edit of sealed|, sealed`},
				Logs: []string{`> STREAM'.*(scheduling cannot use discard new|can not cancel deny purge)`}},
			// A rejected seal is not listed in the stream's history. Any other update fails before it is assigned.
			{Name: stalled, Text: []string{`allow_msg_schedules`}, Features: []string{`^seal$`},
				Logs: []string{`update failed for '\w+ > STREAM'.*scheduling cannot use discard new`}},
		},
	}, {
		ID: "batch-at-limit", Damages: true,
		Signatures: []Signature{
			{Name: `model-allows-(batch-.*|sequence-reused)`,
				Text: []string{`\[R1, ` + laterInBrackets + `allow_atomic`}, Logs: storageFull},
			{Name: lossFailure, Text: []string{`\[R1, `, messageHistory + `batch`}, Logs: storageFull},
		},
	}, {
		ID: "async-metadata", Damages: true,
		Signatures: []Signature{
			{Name: stalled + `|no-unplanned-exit-panicked`, Logs: []string{`\(\*fileStore\)\.recoverAEK`},
				Steps: powerLoss, Features: []string{`^persist_async$`}},
			{Name: stalled, Text: []string{`persist_mode`, `error creating store|could not be recovered`}, Steps: powerLoss},
		},
	}, {
		ID: "restore-stalled", Damages: true,
		Signatures: []Signature{
			{Name: stalled, Logs: []string{`restore for stream '\w+ > STREAM' is stalled`}},
		},
	}, {
		ID: "restored-peer", Damages: true,
		Signatures: []Signature{
			{Name: stallFailures, Text: []string{replicatedStream + `restore`}, Facts: []string{`replica-missing`}},
		},
	}}
}
