package membershipd

import (
	"github.com/unibus/unibus/sut/membershipd/health"
	"github.com/unibus/unibus/sut/membershipd/internal/mutant"
	"github.com/unibus/unibus/sut/membershipd/streams"
)

// facts connects the parts of a node to its health evaluator. It gathers their state for each evaluation, and passes
// changes in the result back to them.
type facts struct {
	cluster  *membership
	store    *storage
	access   *accessPlane
	stopping func() bool
	running  func() *running // returns nil until the server runs
}

// collect returns the current input for health.Judge.
func (c facts) collect() health.Facts {
	r := c.running()
	f := health.Facts{ShuttingDown: c.stopping(), ProbeAge: r.probeAge()}
	c.cluster.describe(&f)
	c.store.describe(&f)
	c.access.describe(&f)
	if r == nil {
		return f
	}
	f.Started = r.server.NATS.Running()
	f.Internal = r.Control.IsConnected()
	r.observer.Observe(&f)
	f.Data = r.census.Facts()
	f.Space = r.budget.ShortageMessage()
	r.compare.AmendHealth(&f.Data.Data)
	r.server.Probation.Amend(&f.Data.Data)
	if mutant.Planted == mutant.HealthzIgnoresStreams {
		f.Data = &health.DataFacts{Data: health.Data{Examined: true}}
	}
	c.cluster.learnSize(&f)
	return f
}

// changed is called by the evaluator with two successive snapshots. It wakes the tasks that can make progress after
// the change, such as the quorum probe after an election.
func (c facts) changed(before, after *health.Snapshot) {
	r := c.running()
	if r == nil || before == nil {
		return
	}
	c.cluster.noteJoined(after)
	c.cluster.followSize(r.server, before, after)
	if nodesLeader(before.Facts) != nodesLeader(after.Facts) || before.Quorum.Have < after.Quorum.Have {
		r.probe.Kick()
	}
	if !streams.LeadsMeta(before.Facts) && streams.LeadsMeta(after.Facts) {
		r.boot.Kick()
		r.audit.Kick()
	}
}

// nodesLeader identifies the leader of the bucket that the quorum probe writes to. The result only serves to detect a
// change of leader.
func nodesLeader(f health.Facts) string {
	for _, b := range f.Buckets {
		if b.Name == streams.BucketNodes {
			return b.Group.Leader + b.Leader
		}
	}
	return ""
}
