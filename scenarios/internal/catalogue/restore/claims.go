package restore

import (
	"fmt"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/catalogue/operator"
	"github.com/unibus/unibus/scenarios/traffic"
)

func claims(r *engine.Run) []reports.Claim {
	measured := func(name string, bounds ...check.Bound) check.Measured {
		return check.Measured{Names: []string{name}, Min: 1, Bounds: bounds}
	}
	// interrupted is for a command during which a node was killed. Its success proves nothing if the kill missed the
	// transfer, so the claim is then inconclusive.
	interrupted := func(name string, bounds ...check.Bound) check.Measured {
		m := measured(name, bounds...)
		if r.Plan.Revision >= transferRevision {
			m.Needs = []check.Bound{check.Exactly(duringTransfer, 1)}
		}
		return m
	}
	all := []reports.Claim{
		traffic.StreamIntact(300), traffic.KVLinearizable(r, 200), traffic.KVDurable(), engine.Converged(r),
		engine.ReplicasAgree(traffic.OrdersReplicas, traffic.BucketReplicas, archiveReplicas), engine.FaultsInForce(r),
		engine.EnoughTraffic(check.Preconditions{MinOps: 500, MinBefore: 100, MinDuring: 20, MinAfter: 20,
			Marks: []string{"backup", "backup-end"}, Drained: []string{traffic.OrdersStream, traffic.OrdersBucket, stream}}),
		engine.Claim("backup", "A backup of the running cluster succeeds.", measured(backupExit, check.Exactly("exit", 0))),
		engine.Claim("write-gap", fmt.Sprintf("During the backup, the longest time without an acknowledged publish is "+
			"below %d s.",
			maxGap), check.Availability{Window: engine.Window("backup", "backup-end"),
			Kinds: []string{string(history.Publish)}, Targets: []string{traffic.OrdersStream}, MaxGapSeconds: maxGap,
			MinOK: 20}),
		engine.Claim("backup-during-kill", "A backup succeeds even if the stream leader is killed while it sends the stream.",
			interrupted(faultyExit, check.Exactly("exit", 0), check.Exactly("file", 1))),
		engine.Claim("restored", "A restore succeeds even if a node is killed while it receives the stream.",
			interrupted(restoreExit, check.Exactly("exit", 0))),
		engine.Claim("archive-intact", "The restored stream holds every message exactly once, and each publisher's "+
			"messages are in order.",
			check.StreamAccounting{Target: stream, MinAcked: archived}),
		engine.Claim("deleted-users-gone", "A deleted user cannot log in again, either on the node that was down during "+
			"the deletion or after the restore.", operator.Accepted(deletedLogin, 0)),
		engine.NegativeControl("users-exist", "The user cannot log in. (Must fail: the user has not been deleted yet.)",
			check.CodeOutOfBounds, operator.Accepted(earlyLogin, 0)),
		engine.Claim("name-used-again", "A user who was deleted and added again with a new key can log in with that key "+
			"after the restore.",
			operator.Accepted(newLogin, 1)),
		engine.Claim("old-key-refused", "A user who was deleted and added again with a new key cannot log in with the old "+
			"key.", operator.Accepted(formerLogin, 0)),
		engine.Claim("room-kept", "A room that changed owner after the backup keeps its new owner after the restore.",
			check.Measured{Names: []string{roomOwner}, Min: 1, Same: [][2]string{{"is", "wanted"}}}),
	}
	if r.Plan.Revision >= transferRevision {
		restored := measured(secondRestore, check.Exactly("exit", 0))
		restored.Same = [][2]string{{"restored", "original"}}
		all = append(all, engine.Claim("interrupted-backup-intact",
			"The backup during which the stream leader was killed restores every message of "+stream+" unchanged.", restored),
			engine.Claim("interrupted-backup-complete", "The backup during which the stream leader was killed has every "+
				"stream, and no stream ends earlier than in the first backup.",
				measured(secondInventory, check.Exactly("exit", 0), check.Exactly(incompleteStreams, 0))))
	}
	return all
}
