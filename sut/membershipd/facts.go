package membershipd

import (
	"github.com/unibus/unibus/sut/membershipd/health"
	"github.com/unibus/unibus/sut/membershipd/internal/mutant"
	"github.com/unibus/unibus/sut/membershipd/internal/streams"
)

// A node's health is computed in two steps. This file collects the observations into a health.Facts, and health.Judge
// turns them into a verdict; a health.Snapshot holds both.

// factCollector connects the parts of a node to its health evaluator. It gathers their state for each evaluation, and
// passes changes in the result back to them.
type factCollector struct {
	cluster  *membership
	store    *storage
	access   *accessPlane
	stopping func() bool
	running  func() *runningParts // returns nil until the server runs
}

// collect returns the current input for health.Judge.
func (c factCollector) collect() health.Facts {
	node := c.running()
	// The quorum probe regularly writes to a KV bucket, to prove that the cluster accepts writes.
	f := health.Facts{ShuttingDown: c.stopping(), ProbeAge: node.probeAge()}
	c.cluster.describe(&f)
	c.store.fillHealthFacts(&f)
	c.access.fillHealthFacts(&f)
	if node == nil {
		return f
	}
	f.Started = node.server.NATS.Running()
	f.Internal = node.Control.IsConnected() // the daemon's own connection to its embedded server
	node.observer.Observe(&f)
	f.Data = node.census.Facts()            // the state of this node's stream and consumer replicas
	f.Space = node.budget.ShortageMessage() // "" unless the disk is short of space
	// Add the replicas that differ from their peers, and those that have returned and await that comparison.
	node.comparer.AmendHealth(&f.Data.Data)
	node.server.Probation.Amend(&f.Data.Data)
	// A deliberate bug of a test build. A release has none.
	if mutant.Planted == mutant.HealthzIgnoresStreams {
		f.Data = &health.DataFacts{Data: health.Data{Examined: true}}
	}
	c.cluster.learnSize(&f)
	return f
}

// onHealthChange is called by the evaluator with two successive snapshots. It wakes the tasks that can make progress
// after the change, such as the quorum probe after an election.
func (c factCollector) onHealthChange(before, after *health.Snapshot) {
	node := c.running()
	if node == nil || before == nil {
		return
	}
	c.cluster.noteJoined(after)
	c.cluster.followSize(node.server, before, after)
	// Kick runs a periodic task now, so that the node need not wait a full interval to become healthy.
	if nodesBucketLeader(before.Facts) != nodesBucketLeader(after.Facts) || before.Quorum.Have < after.Quorum.Have {
		node.probe.Kick()
	}
	if !streams.LeadsMeta(before.Facts) && streams.LeadsMeta(after.Facts) {
		node.bootstrap.Kick() // creates the daemon's own buckets
		node.audit.Kick()     // copies changes to the audit trail
	}
}

// nodesBucketLeader identifies the leader of the bucket that the quorum probe writes to. The result only serves to
// detect a change of leader.
func nodesBucketLeader(f health.Facts) string {
	for _, b := range f.Buckets {
		if b.Name == streams.BucketNodes {
			return b.Group.Leader + b.Leader
		}
	}
	return ""
}
