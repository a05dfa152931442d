package seam

import (
	"errors"
	"fmt"
	"reflect"
	"slices"
	"sync"
	"unsafe"

	"github.com/nats-io/nats-server/v2/server"
)

// RaftNode returns the server's member of a group, or nil.
func RaftNode(srv *server.Server, group string) server.RaftNode { return lookupRaftNode(srv, group) }

// SetFounders lets the vote of a node with an empty log count, as nats-server does in the group of
// a new stream. An empty list takes that back. It has no effect once the log has entries.
//
// The founders, given by Raft ID, become members at once. If the first leader added them one by
// one, it would shrink the group to their number.
func SetFounders(node server.RaftNode, founders []string) error {
	counts, err := Field[bool](reflect.ValueOf(node).Elem(), "initializing")
	if err != nil {
		return err
	}
	return withMembers(node, func(members reflect.Value, emptyLog bool) {
		*counts = len(founders) > 0 && emptyLog
		if *counts {
			addMembers(members, founders)
		}
	})
}

// ExpectMembers replaces the other members of a group, as long as the node's log is empty. All of them must
// still vote for its first leader.
func ExpectMembers(node server.RaftNode, others []string) error {
	return withMembers(node, func(members reflect.Value, emptyLog bool) {
		if emptyLog {
			members.Clear()
			addMembers(members, append(slices.Clip(others), node.ID()))
		}
	})
}

// SaveMembers writes a node's members to its disk. A first leader does not, unless it has to add one.
func SaveMembers(node server.RaftNode) error {
	return withMembers(node, func(reflect.Value, bool) {
		if n := reflect.ValueOf(node).UnsafePointer(); node.State() != server.Closed {
			writePeerState(n, currentPeerState(n))
		}
	})
}

// withMembers calls f under the node's lock, with its map of peers.
func withMembers(node server.RaftNode, f func(members reflect.Value, emptyLog bool)) error {
	fields := reflect.ValueOf(node).Elem()
	lock, noLock := Field[sync.RWMutex](fields, "RWMutex")
	last, noIndex := Field[uint64](fields, "pindex")
	if err := errors.Join(noLock, noIndex); err != nil {
		return err
	}
	peers := fields.FieldByName("peers")
	if peers.Kind() != reflect.Map || peers.Type().Elem().Kind() != reflect.Pointer {
		return fmt.Errorf("%w: %s has no map of peers", ErrServer, server.VERSION)
	}
	lock.Lock()
	defer lock.Unlock()
	f(reflect.NewAt(peers.Type(), unsafe.Pointer(peers.UnsafeAddr())).Elem(), *last == 0)
	return nil
}

func addMembers(members reflect.Value, ids []string) {
	for _, id := range ids {
		if key := reflect.ValueOf(id); !members.MapIndex(key).IsValid() {
			members.SetMapIndex(key, reflect.New(members.Type().Elem().Elem()))
		}
	}
}

//go:linkname currentPeerState github.com/nats-io/nats-server/v2/server.(*raft).currentPeerStateLocked
func currentPeerState(raft unsafe.Pointer) unsafe.Pointer

//go:linkname writePeerState github.com/nats-io/nats-server/v2/server.(*raft).writePeerState
func writePeerState(raft, state unsafe.Pointer)
