package seam

import (
	"errors"
	"reflect"
	"sync/atomic"
	"unsafe"

	"github.com/nats-io/nats-server/v2/server"
)

// Restores reports whether this server has yet to finish the restore of the stream, or to leave it to another.
func (a Assignment) Restores() bool { return *a.g.restore.of(a.sa) != nil }

// StopAsFollower stops a member of a group before it applies an entry as a follower, as long as armed is true. Its
// log stays.
func StopAsFollower(node server.RaftNode, armed *atomic.Bool) error {
	var errs []error
	queue := findQueue(structure{reflect.TypeOf(node.ApplyQ()).Elem(), &errs})
	if err := errors.Join(errs...); err != nil {
		return err
	}
	var stopped bool
	queue.sieve(unsafe.Pointer(node.ApplyQ()), func(committed unsafe.Pointer) bool {
		if !stopped && committed != nil && armed.Load() && node.State() != server.Leader {
			stopped = true
			go node.Stop()
		}
		return stopped
	})
	return nil
}
