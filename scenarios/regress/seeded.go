package regress

import (
	"slices"

	"github.com/unibus/unibus/reports/check"
)

// SeededBug is a deliberate bug in a build of membershipd. The scenario must find it: that is the
// harness's own test.
type SeededBug struct {
	Name       string     `json:"name"`     // in package sut/membershipd/internal/mutant
	Mistake    string     `json:"mistake"`  // what the build does wrong
	Scenario   string     `json:"scenario"` // in the catalogue
	Signatures Signatures `json:"signatures"`
}

// notLinearizable are the ways in which a register can fail.
var notLinearizable = []string{check.CodeNotLinear, check.CodeCASViolation, check.CodeRevReused, check.CodeRevOrder}

func fails(claim string, codes ...string) Signatures { return Signatures{{claim, codes}} }

// SeededBugs lists the deliberate bugs by name.
func SeededBugs() []SeededBug {
	access := slices.Concat(fails("acl-enforced", check.CodeForbidden, check.CodeWronglyRefused),
		fails("acl-matrix", check.CodeForbidden, check.CodeWronglyRefused))
	settings := slices.Concat(fails("control-linearizable", notLinearizable...),
		fails("control-durable", check.CodeAckedMissing, check.CodeWrongValue))
	notConverged := fails("converged", check.CodeNotConverged, check.CodeUnderRepl)
	return []SeededBug{
		{"acks-before-majority", "the settings API answers before a majority has the write", "node-kill", settings},
		{"acks-before-sync", "a stream with one replica acknowledges a group before its sync", "power-failure-groups",
			slices.Concat(fails("ring-intact", check.CodeOutOfBounds), fails("bucket-intact", check.CodeOutOfBounds),
				fails("queue-intact", check.CodeOutOfBounds), fails("batches-intact", check.CodeOutOfBounds),
				fails("scaled-intact", check.CodeOutOfBounds))},
		{"audit-skipped", "a node starts on a damaged store, and reports that it has verified it", "damaged-flip",
			slices.Concat(fails("stream-intact", check.CodeAckedMissing), fails("replicas-agree", check.CodeReplicasDiffer))},
		{"bootstrap-gives-up", "a node tries only once to create the buckets", "node-kill", notConverged},
		{"bootstrap-recreates", "a bucket that does not answer is deleted and created again", "node-kill", settings},
		{"buckets-at-r1", "the buckets have one replica", "node-kill", notConverged},
		{"cas-ignored", "a conditional write of a setting ignores its condition", "node-kill",
			fails("control-linearizable", notLinearizable...)},
		{"disk-keeps-disabled", "a node's copy of the users on disk misses that a user was disabled", "auth-cold-start",
			slices.Concat(fails("alone-1-logins", check.CodeForbidden), fails("alone-2-logins", check.CodeForbidden),
				fails("alone-3-logins", check.CodeForbidden))},
		{"foreign-identity", "a node runs on the data directory of another node", "foreign-data",
			fails("refuses-to-run", check.CodeKeepsRunning)},
		{"forgotten-kept", "a node whose clock was wrong keeps its replicas when the clock is right again", "clock-running",
			slices.Concat(fails("nothing-expired", check.CodeOutOfBounds), fails("replicas-agree", check.CodeReplicasDiffer))},
		{"healthz-cached", "/healthz repeats an answer for a minute", "lone-node-leader",
			fails("never-ready-alone", check.CodeReadyNoQuorum)},
		{"healthz-ignores-streams", "/healthz is 200 while a node still copies the users' streams", "rebuild-in-turn",
			fails("healthy-means-copied", check.CodeOutOfBounds)},
		{"healthz-process", "/healthz is 200 whenever the process runs", "lone-node-leader",
			fails("never-ready-alone", check.CodeReadyNoQuorum)},
		{"index-lost-on-reconnect", "a node ignores changes of users after its feed was interrupted", "user-add-partition",
			fails("users-intact", check.CodeAckedMissing, check.CodeTwoOwners, check.CodeWrongValue, check.CodeWronglyRefused,
				check.CodeForbidden)},
		{"lame-duck-drops", "a stopping node drops messages that clients had published", "graceful-stop",
			slices.Concat(fails("stop-n1-core-delivered", check.CodeSkipped), fails("stop-n2-core-delivered", check.CodeSkipped),
				fails("stop-n3-core-delivered", check.CodeSkipped))},
		{"repair-alone", "a node repairs a damaged stream without the other replicas", "damaged-two",
			slices.Concat(fails("replicas-agree", check.CodeReplicasDiffer), fails("stream-intact", check.CodeAckedMissing),
				fails("returns-intact", check.CodeAckedMissing))},
		{"replies-unchecked", "a client may have answers sent anywhere", "acl", access},
		{"resources-not-asked", "a node with a new route is not asked for its resources", "placement", placementSignatures()},
		{"rights-at-login-only", "permissions are read at login and never again", "acl", access},
		{"room-revoke-open", "removed room members keep access on open connections", "acl", access},
		{"seed-twice", "the seed file is imported at every start, over existing users", "seed-import",
			fails("imported-once", check.CodeNotSame)},
		{"slow-failover", "no node campaigns before nats-server's own election timeout", "node-kill",
			fails("write-gap", check.CodeGapTooLong)},
		{"success-before-confirmed", "the users API answers before the write is confirmed", "user-add",
			slices.Concat(fails("users-intact", check.CodeAckedMissing, check.CodeTwoOwners, check.CodeHalfWritten,
				check.CodeNotIdempotent, check.CodeWronglyRefused), fails("no-ack-without-quorum", check.CodeAckedNoQuorum))},
		{"sync-not-always", "writes are synced every ten seconds, and the node reports 'always'", "power-failure",
			slices.Concat(fails("stream-intact", check.CodeAckedMissing), settings,
				fails("converged", check.CodeNotConverged))}, // a node that lost a stream's description stays out
		{"watcher-skips", "a node's index of users misses one change in eight", "user-add",
			fails("users-intact", check.CodeAckedMissing, check.CodeWronglyRefused, check.CodeTwoOwners, check.CodeHalfWritten,
				check.CodeNotIdempotent)},
	}
}

// SelectSeeded picks bugs by name from a comma-separated list; "" picks all.
func SelectSeeded(all []SeededBug, words string) ([]SeededBug, error) {
	return selectByName(all, words, func(b SeededBug) string { return b.Name })
}
