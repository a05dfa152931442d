package repair

import (
	"errors"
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

// mayStayEmpty reports whether the node should stop waiting for more testimonies about this replica. Without a
// majority of the nodes, the cluster cannot work anyway, so the wait goes on.
func (d *storedReplica) mayStayEmpty(e evidence) bool {
	if d.foundEmptyAt.IsZero() || d.Config.Replicas < 2 { // a single replica leads without catching up
		return false
	}
	return len(e.others)+1 > e.nodes/2 && time.Since(d.foundEmptyAt) > emptyPatience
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
