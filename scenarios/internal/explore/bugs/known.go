package bugs

import "slices"

// This file lists the signatures by which a search recognises known nats-server bugs, so that it reports only new
// failures. program.KnownBug(ID) says what each bug does.
//
// A bug matches a failure if one of its signatures does, and a signature matches if all its regular expressions do.
// For example, "update-crash" matches if the cluster stalled, a node logged a checksum error, and one of the run's
// faults was a crash at a stream's metadata file. A signature's fields are matched against:
//
//	Name       the failure's whole name, "CLAIM-CODE"
//	Facts      the IDs of the ways in which the promise was broken, such as "lacks-old"
//	Text       the names, options and quoted errors in its description, but never the description's own words
//	Errors     the nodes' last warnings and errors
//	Logs       a node's entire log; STREAM stands for the name of the affected stream
//	Steps      the faults and operator actions, with their parameters and nodes
//	InTurn     the same, but in this order, and all on one node that the description names
//	Features   the run's circumstances, such as its size ("1 nodes"), stage ("first-start"), settings and workloads

// Names of failures.
const (
	stallFailures      = `converged-not-converged|.*-recovers-out-of-bounds`      // a client or a replica never recovers
	divergenceFailures = `converged-not-converged|replicas-agree-replicas-differ` // replicas' states or files differ
	// followOnFailures are the failures that follow from a replica that is stuck or has kept too much. Data loss is
	// not among them: it always needs its own signature.
	followOnFailures = stallFailures + `|replicas-agree-.*|model-allows-(.*-stalled|not-removed|over-limit|` +
		`wrong-state|wrong-refusal|condition-ignored|consumer-miscounted|consumer-diverged)`
	lossFailure = `model-allows-acked-missing`
)

// Known returns the bugs that exploration recognises. A signature must require more than a symptom, such as a
// line that the server logs or the fault that triggers the bug; otherwise it would hide new bugs. A bug without
// such evidence is not listed, and neither is a release in which the bug has not been seen.
func Known() []Bug {
	return slices.Concat(fixedWorkloadBugs(), replayBugs(), streamBugs(), consumerBugs())
}

// fixedWorkloadBugs returns the bugs found by workloads with a fixed pattern of requests, as opposed to the
// "jetstream" workload, which sends random requests.
func fixedWorkloadBugs() []Bug {
	metaCrash := []string{`crash \(.*file: meta\.(sum|inf)`}
	rejectedOnWorkQueue := []string{`> STREAM > \w+' rejected by assigned member: .* on workqueue`}
	indexCrash := []string{`crash \(.*file: index\.db`}
	return []Bug{{
		ID: "update-crash",
		Signatures: []Signature{
			{Name: stallFailures, Errors: []string{`Stream metafile .*checksums do not match`}, Steps: metaCrash},
		},
	}, {
		ID: "create-crash",
		Signatures: []Signature{
			{Name: stallFailures, Errors: []string{`stream '.*' could not be recovered`, `Missing stream (checksum|metafile)`},
				Steps: metaCrash},
		},
	}, {
		ID: "consumer-vanishes",
		Signatures: []Signature{
			{Name: stallFailures, Text: []string{`consumer not found`}, Errors: []string{`Missing consumer checksum`},
				Steps: metaCrash},
		},
	}, {
		ID: "purged-return",
		Signatures: []Signature{
			{Name: `purges-exact-over-limit`, Steps: indexCrash},
			// The first witness must be a message that has returned. Otherwise the gap is among the messages to keep.
			{Name: `purges-exact-sequence-gap`, Facts: []string{`over-limit`}, Text: []string{`only those from \d+ on`},
				Steps: indexCrash},
		},
	}, {
		ID: "ack-disk-full",
		Signatures: []Signature{
			{Name: `work-queue-redelivered-after-ack`, Steps: []string{`disk-full`}, Features: []string{`^1 nodes$`}},
		},
	}, {
		ID: "clock-redelivery",
		Signatures: []Signature{
			{Name: stallFailures, Text: []string{`: 0 messages to deliver, [1-9]\d* to ack`}, Steps: []string{`clock-forward`}},
			{Name: `work-queue-not-redelivered`, Steps: []string{`clock-forward`}},
		},
	}, {
		ID: "job-stays",
		Signatures: []Signature{
			{Name: `work-queue-not-removed`, MaxCount: 2,
				Steps: []string{`crash .* on n1`, `crash .* on n2`, `crash .* on n3`}},
		},
	}, {
		ID: "member-refused",
		Signatures: []Signature{
			{Name: stallFailures, Facts: []string{`meta-member-missing`}, Text: []string{`\b2 members`},
				Steps: []string{`crash|kill|power-failure`}, Features: []string{`^first-start$`, `^3 nodes$`}},
		},
	}, {
		ID: "log-deleted",
		Signatures: []Signature{
			{Name: `assertions-hold-assertion-failed`, Text: []string{`Reset clustered state.*last sequence mismatch`},
				Errors: []string{`(?i)no space left`}, Steps: []string{`disk-full`}},
		},
	}, {
		ID: "filter-not-unique", Damages: true, // also explains the followOnFailures on the same stream
		Signatures: []Signature{
			{Name: `converged-not-converged`, Facts: []string{`node-not-ready`},
				Errors: []string{`assignment error: .* on workqueue stream`}},
			{Name: `converged-not-converged`, Text: []string{`assignment error`}, Logs: rejectedOnWorkQueue},
			{Name: `model-allows-work-queue-shared`, Logs: rejectedOnWorkQueue},
			{Name: `converged-not-converged`, Facts: []string{`node-not-ready`}, // it was created on only some of its nodes
				Errors: []string{`filter subject that overlaps`, `not unique on workqueue stream`}},
		},
	}, {
		ID: "condition-disk-full",
		Signatures: []Signature{
			{Name: `kv-linearizable-not-linearizable|model-allows-condition-ignored`,
				Steps: []string{`disk-full|write-error`}, Logs: []string{`Filestore \[STREAM\] Critical write error`}},
		},
	}, {
		ID: "fsync-restart",
		Signatures: []Signature{
			{Name: `raft-rules-commit-lost`, InTurn: []string{`fsync-error`, `power|torn-write`}},
		},
	}, {
		ID: "kill-unsynced",
		Signatures: []Signature{
			{Name: `raft-rules-commit-lost`, InTurn: []string{`slow-fsync`, `power|torn-write`}},
		},
	}, {
		ID: "chunks-reordered",
		Signatures: []Signature{
			{Name: `large-objects-.*`, Text: []string{`digests do not match`}, Features: []string{`^large-objects$`}},
		},
	}, {
		ID: "fsync-ignored",
		Signatures: []Signature{
			{Name: `.*-acked-missing`, Steps: []string{`fsync-error`, `power-failure`}},
		},
	}, {
		// The server stores a route under its peer's hash and pool index, but with one route looks up the bare hash.
		ID: "gateway-reply",
		Signatures: []Signature{
			{Name: `requests-answered-no-answer`, Text: []string{`\$JS\.ACK\.|CONSUMER\.MSG\.NEXT\.`},
				Features: []string{`^topology gateways$`, `^small-route-pool$`}},
		},
	}, {
		ID: "ack-zero",
		Signatures: []Signature{
			{Name: `answers-match-wrong-answer`, Text: []string{`ack of "\w+" at 0\b`}},
		},
	}, {
		ID: "deleted-return",
		Signatures: []Signature{
			{Name: `streams-start-empty-came-back`, Steps: []string{`power-failure|kill|crash`}},
		},
	}}
}
