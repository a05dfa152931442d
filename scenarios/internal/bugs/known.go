package bugs

import "slices"

const (
	page   = "scenarios/regress/README.md"
	kept   = "scenarios/regress/testdata/"
	drawn  = kept + "generated/"
	unkept = page + "#findings-of-the-generator" // for a bug without a file
)

// Names of failures.
const (
	stall  = `converged-not-converged|.*-recovers-out-of-bounds`      // a client or a replica waits in vain
	differ = `converged-not-converged|replicas-agree-replicas-differ` // in what the nodes report, or in their files
)

// Known lists the bugs that exploration recognises. A signature needs more than a symptom: a line
// that the server logs, or the fault that the bug takes. Otherwise it would hide the next bug. A
// bug without such a mark is not listed, and neither is a release on which nobody has seen it.
func Known() []Bug { return slices.Concat(ofFixedWorkloads(), ofReplay(), ofStreams(), ofConsumers()) }

// unfixed are the releases with a bug that was found in the newest one.
var unfixed = []Span{{From: "v2.15.3"}}

func ofFixedWorkloads() []Bug {
	metaCrash := []string{`crash \(.*file: meta\.(sum|inf)`}
	return []Bug{{
		ID: "update-crash", Link: kept + "update-crash.json", Releases: unfixed,
		What: "a stream is unknown after a crash between the writes of meta.inf and meta.sum",
		Signatures: []Signature{
			{Name: stall, Errors: []string{`Stream metafile .*checksums do not match`}, Steps: metaCrash},
		},
	}, {
		ID: "create-crash", Link: kept + "create-crash.json", Releases: unfixed,
		What: "/healthz keeps failing after a crash before a new stream has its meta.sum",
		Signatures: []Signature{
			{Name: stall, Errors: []string{`stream '.*' could not be recovered`, `Missing stream (checksum|metafile)`},
				Steps: metaCrash},
		},
	}, {
		ID: "consumer-vanishes", Link: kept + "consumer-vanishes.json", Releases: unfixed,
		What: "a consumer that is created again after a crash before its meta.sum is gone at the next start",
		Signatures: []Signature{
			{Name: stall, Text: []string{`consumer not found`}, Errors: []string{`Missing consumer checksum`},
				Steps: metaCrash},
		},
	}, {
		ID: "purged-return", Link: kept + "purged-return.json", Releases: unfixed,
		What: "messages that a limit or a purge removed are back after a crash while index.db is written",
		Signatures: []Signature{
			{Name: `purges-exact-(sequence-gap|over-limit)`, Text: []string{`is there, and only those from \d+ on may be`},
				Steps: []string{`crash \(.*file: index\.db`}},
		},
	}, {
		ID: "ack-disk-full", Link: kept + "ack-disk-full.json", Releases: unfixed,
		What: "an unreplicated consumer confirms acks while the disk is full, and forgets them at the next start",
		Signatures: []Signature{
			{Name: `work-queue-redelivered-after-ack`, Steps: []string{`disk-full`}, Features: []string{`^1 nodes$`}},
		},
	}, {
		ID: "clock-redelivery", Link: kept + "clock-redelivery.json", Releases: unfixed,
		What: "a message that was delivered while the clock was ahead is not redelivered in time",
		Signatures: []Signature{
			{Name: stall, Text: []string{`: 0 messages to deliver, [1-9]\d* to ack`}, Steps: []string{`clock-forward`}},
			{Name: `work-queue-not-redelivered`, Steps: []string{`clock-forward`}},
		},
	}, {
		ID: "job-stays", Link: kept + "job-stays.json", Releases: unfixed,
		What: "a job that was acknowledged just before all nodes crashed stays in its work queue",
		Signatures: []Signature{
			{Name: `work-queue-not-removed`, Text: []string{`^[12] jobs are still`},
				Steps: []string{`crash .* on n1`, `crash .* on n2`, `crash .* on n3`}},
		},
	}, {
		ID: "member-refused", Link: kept + "member-refused.json", Releases: unfixed,
		What: "the first meta leader crashes while it adds a node, and then refuses that node for five minutes",
		Signatures: []Signature{
			{Name: stall, Text: []string{`3 nodes follow the meta leader \w+, but its group has 2 members`},
				Steps: []string{`crash|kill|power-failure`}, Features: []string{`^first-start$`}},
		},
	}, {
		ID: "log-deleted", Link: kept + "log-deleted.json", Releases: unfixed,
		What: "a node with a full disk skips an entry of a stream, and deletes the Raft log because of the gap",
		Signatures: []Signature{
			{Name: `assertions-hold-assertion-failed`, Text: []string{`Reset clustered state.*last sequence mismatch`},
				Errors: []string{`(?i)no space left`}, Steps: []string{`disk-full`}},
		},
	}, {
		ID: "filter-not-unique", Link: drawn + "filter-not-unique.json",
		Releases: unfixed, Membershipd: true, Damages: true,
		What: "a refused consumer of a work queue keeps its assignment: it comes back, or its nodes stay unhealthy",
		Signatures: []Signature{
			{Name: `converged-not-converged`, Text: []string{`nodes are ready`},
				Errors: []string{`assignment error: .* on workqueue stream`}},
			{Name: `converged-not-converged|model-allows-work-queue-shared`, Text: []string{`assignment error|shares`},
				Logs: []string{`> STREAM > \w+' rejected by assigned member: .* on workqueue`}},
		},
	}, {
		ID: "condition-disk-full", Link: drawn + "condition-disk-full.json",
		Releases: unfixed,
		What:     "a leader whose last write has failed lets a client create a key that exists",
		Signatures: []Signature{
			{Name: `kv-linearizable-not-linearizable|model-allows-condition-ignored`,
				Steps: []string{`disk-full|write-error`}, Logs: []string{`Filestore \[STREAM\] Critical write error`}},
		},
	}, {
		ID: "fsync-restart", Link: page + "#clean-on-membershipd", Releases: unfixed,
		What: "after a failed fsync and a restart the server trusts the page cache, which a power failure then takes",
		Signatures: []Signature{
			{Name: `raft-rules-commit-lost`, Steps: []string{`fsync-error`, `power|torn-write`}},
		},
	}, {
		ID: "kill-unsynced", Link: unkept, Releases: unfixed,
		What: "a node that was killed before a sync acknowledges that Raft entry, and a power failure then takes it",
		Signatures: []Signature{
			{Name: `raft-rules-commit-lost`, Steps: []string{`slow-fsync`, `power|torn-write`}},
		},
	}, {
		ID: "chunks-reordered", Link: page + "#too-rare-for-a-test", Releases: unfixed,
		Membershipd: true,
		What:        "nats.go repeats the refused chunks of an object in any order, so that no read of it succeeds",
		Signatures: []Signature{
			{Name: `large-objects-.*`, Text: []string{`digests do not match`}, Features: []string{`^large-objects$`}},
		},
	}, {
		ID: "fsync-ignored", Link: kept + "fsync-ignored.json", Releases: []Span{{"v2.12.15", "v2.13.0"}},
		What: "the server ignores a failed fsync, and a power failure then takes acknowledged messages",
		Signatures: []Signature{
			{Name: `.*-acked-missing`, Steps: []string{`fsync-error`, `power-failure`}},
		},
	}, {
		ID: "ack-zero", Link: kept + "ack-zero.json", Releases: []Span{{"v2.10.22", "v2.10.23"}},
		What: "a repeated publish is acknowledged at sequence 0 while the first one is not stored",
		Signatures: []Signature{
			{Name: `answers-match-wrong-answer`, Text: []string{`ack of "\w+" at 0\b`}},
		},
	}, {
		ID: "deleted-return", Link: kept + "deleted-return.json", Releases: []Span{{"v2.10.22", "v2.10.23"}},
		What: "a stream that is created again while a replica is down has messages of the deleted one",
		Signatures: []Signature{
			{Name: `streams-start-empty-came-back`, Steps: []string{`power-failure|kill|crash`}},
		},
	}}
}
