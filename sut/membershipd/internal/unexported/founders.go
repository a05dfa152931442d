package unexported

import (
	"errors"
	"fmt"
	"reflect"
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
	fields := reflect.ValueOf(node).Elem()
	lock, noLock := Field[sync.RWMutex](fields, "RWMutex")
	counts, noFlag := Field[bool](fields, "initializing")
	last, noIndex := Field[uint64](fields, "pindex")
	if err := errors.Join(noLock, noFlag, noIndex); err != nil {
		return err
	}
	peers := fields.FieldByName("peers")
	if peers.Kind() != reflect.Map || peers.Type().Elem().Kind() != reflect.Pointer {
		return fmt.Errorf("%w: %s has no map of peers", ErrServer, server.VERSION)
	}
	peers = reflect.NewAt(peers.Type(), unsafe.Pointer(peers.UnsafeAddr())).Elem()
	lock.Lock()
	defer lock.Unlock()
	*counts = len(founders) > 0 && *last == 0
	if !*counts {
		return nil
	}
	for _, id := range founders {
		if key := reflect.ValueOf(id); !peers.MapIndex(key).IsValid() {
			peers.SetMapIndex(key, reflect.New(peers.Type().Elem().Elem()))
		}
	}
	return nil
}
