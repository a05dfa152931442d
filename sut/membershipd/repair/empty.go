package repair

import (
	"context"
	"errors"
	"slices"
	"time"
)

// This file lets a node start although one of its replicas is empty, and the nodes with the messages are down.
//
// A replica is empty and behind its Raft snapshot if its leader was lost at the start of a catch-up, or if a power
// failure has undone the writes to a queue that was emptied. The repair treats that as a hole, because no replica could
// ever lead if all were in that state. Ruling that out takes an answer from every node.
//
// But waiting for a node that is down can cost the whole cluster its quorum, and starting loses nothing: the replica
// cannot lead until it has caught up, and it fetches the messages when a node that has them returns. So the node waits
// only briefly. If all replicas are empty, the node that starts last hears from all others and repairs its replica, and
// the others then catch up from that replica.

// emptyPatience is how long a node waits for all others because of an empty replica. It covers the moment in which a
// starting node answers no questions, between its repair and the start of its server.
const emptyPatience = 10 * time.Second

// errCatchesUpLater means that the repair leaves an empty replica to the running server.
var errCatchesUpLater = errors.New("the replica will catch up after the start")

// askPresent is [others.ask], except that it waits for a silent node only once in each round of the repair. Otherwise
// each of many empty replicas would delay the start by a timeout.
func (o *others) askPresent(ctx context.Context, q question, enough func(answer) bool) ([]answer, error) {
	awaited := slices.Clone(o.present)
	said, err := o.ask(ctx, q, func(a answer) bool {
		awaited = slices.DeleteFunc(awaited, func(node string) bool { return node == a.Node })
		return enough(a) || len(o.present) > 0 && len(awaited) == 0
	})
	if len(o.present) == 0 && !slices.ContainsFunc(said, enough) {
		for _, a := range said {
			o.present = append(o.present, a.Node)
		}
	}
	return said, err
}

// mayStayEmpty reports whether the node should stop waiting for more testimonies about this replica. The wait goes on
// if all replicas have answered, because no node would be left to repair the stream. It also goes on without a majority
// of the nodes, because the cluster cannot work then anyway.
func (d *storedReplica) mayStayEmpty(e evidence) bool {
	if d.foundEmptyAt.IsZero() || time.Since(d.foundEmptyAt) < emptyPatience {
		return false
	}
	replicasHeard := 1
	for _, t := range e.others {
		if t.HasCopy {
			replicasHeard++
		}
	}
	return replicasHeard < d.Config.Replicas && len(e.others)+1 > e.nodes/2
}

// leaveEmpty ends the repair of an empty replica. The quarantine has no messages, because the replica had none.
func (g *Guard) leaveEmpty(d *storedReplica) error {
	if err := d.DropCaches(); err != nil {
		return err
	}
	if d.quarantine.loss() != "" { // the state of a consumer
		g.reportLoss(*d.quarantine)
	} else if err := removeQuarantine(g.aside(d)); err != nil {
		return err
	}
	g.setHoles(d.target(), nil)
	g.log.Warn("this node starts with an empty replica, which catches up when the stream's other nodes are back",
		"what", d.String())
	return nil
}
