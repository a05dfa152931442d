package users

import (
	"context"
	"sync"
	"sync/atomic"

	"github.com/nats-io/nats.go"
)

// subjectDeleted is where a node answers, in CONTROL, once it is deleting no consumer. Its name follows.
const subjectDeleted = "unibus.internal.deleted."

// deletions lets a node wait for the consumers that other nodes are deleting. Such a consumer leaves the
// meta leader's list before it stops delivering, and only the node that deletes it learns when it has.
type deletions struct {
	running sync.Mutex
	nc      atomic.Pointer[nats.Conn]
}

func (d *deletions) listen(nc *nats.Conn, node string) (*nats.Subscription, error) {
	d.nc.Store(nc)
	return nc.Subscribe(subjectDeleted+node, func(m *nats.Msg) {
		_ = d.do(func() error { return m.Respond(nil) }) // the other node has a time limit
	})
}

// do runs one deletion.
func (d *deletions) do(remove func() error) error {
	d.running.Lock()
	defer d.running.Unlock()
	return remove()
}

// await waits for the deletions that the nodes which are up have begun, but at most peersWait.
func (d *deletions) await(ctx context.Context, peers map[string]bool) {
	ctx, cancel := context.WithTimeout(ctx, peersWait)
	defer cancel()
	var asked sync.WaitGroup
	for node, up := range peers {
		if nc := d.nc.Load(); up && nc != nil {
			asked.Go(func() { _, _ = nc.RequestWithContext(ctx, subjectDeleted+node, nil) }) // an older one does not listen
		}
	}
	asked.Wait()
}
