package users

import (
	"context"
	"sync"
	"sync/atomic"

	"github.com/nats-io/nats.go"
)

// When a user loses the permission for an ephemeral consumer, a node deletes that consumer. This file lets the other
// nodes wait until such a deletion is complete. The deleting node holds a mutex during each deletion, and answers a
// request only once it can take that mutex, so the reply means that the deletion has ended.

// deletionWaitSubject, followed by a node's name, is a request subject in the CONTROL account. The node replies as soon
// as it has no consumer deletion in progress.
const deletionWaitSubject = "unibus.internal.deleted."

// deletions lets a node wait for consumer deletions that other nodes have started. A consumer disappears from the meta
// leader's list before it stops delivering, and only the node that requested the deletion learns when it has stopped.
type deletions struct {
	running sync.Mutex                // held during each deletion
	nc      atomic.Pointer[nats.Conn] // nil until listen is called
}

// listen answers other nodes' requests on deletionWaitSubject.
func (d *deletions) listen(nc *nats.Conn, node string) (*nats.Subscription, error) {
	d.nc.Store(nc)
	return nc.Subscribe(deletionWaitSubject+node, func(m *nats.Msg) {
		_ = d.do(func() error { return m.Respond(nil) }) // if the reply fails, the other node times out
	})
}

// do calls remove, and delays the replies to other nodes until it has returned.
func (d *deletions) do(remove func() error) error {
	d.running.Lock()
	defer d.running.Unlock()
	return remove()
}

// await waits up to peersWait for the deletions in progress on other nodes. peers says for each node whether it is up.
// The wait is best effort: a node that does not reply, such as one that runs an old release, is not an error.
func (d *deletions) await(ctx context.Context, peers map[string]bool) {
	ctx, cancel := context.WithTimeout(ctx, peersWait)
	defer cancel()
	var requests sync.WaitGroup
	for node, up := range peers {
		if nc := d.nc.Load(); up && nc != nil {
			requests.Go(func() { _, _ = nc.RequestWithContext(ctx, deletionWaitSubject+node, nil) })
		}
	}
	requests.Wait()
}
