// Package seam reaches settings of the embedded nats-server that have no setter.
package seam

import (
	"errors"
	"fmt"
	"reflect"
	"sync"
	"time"
	"unsafe"

	"github.com/nats-io/nats-server/v2/server"
)

// ErrServer means that this version of nats-server keeps a setting elsewhere.
var ErrServer = errors.New("this version of nats-server has other internals")

// Field returns the field of a struct that a pointer leads to. It returns ErrServer if there is
// none of that name and type.
func Field[T any](v reflect.Value, name string) (*T, error) {
	f := v.FieldByName(name)
	if want := reflect.TypeFor[T](); !f.IsValid() || f.Type() != want {
		return nil, fmt.Errorf("%w: %s has no field %q of the type %s", ErrServer, server.VERSION, name, want)
	}
	return (*T)(unsafe.Pointer(f.UnsafeAddr())), nil
}

// Copy copies fields between two structs of the same type, whatever types the fields have.
func Copy(to, from reflect.Value, names ...string) error {
	for _, name := range names {
		f, source := to.FieldByName(name), from.FieldByName(name)
		if !f.IsValid() {
			return fmt.Errorf("%w: %s has no field %q", ErrServer, server.VERSION, name)
		}
		settable := func(v reflect.Value) reflect.Value {
			return reflect.NewAt(v.Type(), unsafe.Pointer(v.UnsafeAddr())).Elem()
		}
		settable(f).Set(settable(source))
	}
	return nil
}

// CheckSubscriptions compares a client's subscriptions with its permissions, like a reload of
// nats-server's configuration. It ends those that are not allowed, and tells the client.
func CheckSubscriptions(c server.ClientAuthentication) {
	processSubsOnConfigReload(reflect.ValueOf(c).UnsafePointer(), nil)
}

// The linker finds the method by its name, and fails if there is none.
//
//go:linkname processSubsOnConfigReload github.com/nats-io/nats-server/v2/server.(*client).processSubsOnConfigReload
func processSubsOnConfigReload(client unsafe.Pointer, accounts map[string]struct{})

// StopRaft ends all Raft groups of a server, without the snapshots that a shutdown takes. The other
// nodes then lead.
func StopRaft(srv *server.Server) {
	stepdownRaftNodes(srv)
	shutdownRaftNodes(srv)
}

//go:linkname stepdownRaftNodes github.com/nats-io/nats-server/v2/server.(*Server).stepdownRaftNodes
func stepdownRaftNodes(srv *server.Server)

//go:linkname shutdownRaftNodes github.com/nats-io/nats-server/v2/server.(*Server).shutdownRaftNodes
func shutdownRaftNodes(srv *server.Server)

// AddPeer proposes a new member to a Raft group that the server leads.
func AddPeer(srv *server.Server, group, peer string) error {
	node := lookupRaftNode(srv, group)
	if node == nil {
		return fmt.Errorf("the Raft group %s does not run", group)
	}
	return node.ProposeAddPeer(peer)
}

//go:linkname lookupRaftNode github.com/nats-io/nats-server/v2/server.(*Server).lookupRaftNode
func lookupRaftNode(srv *server.Server, group string) server.RaftNode

// sourceWait is long enough for a leader to answer. A mirror pauses for another ten seconds after
// its first request that had no answer.
const sourceWait = 2 * time.Second

// ShortenSourceWait makes mirrors, and streams with sources, wait two seconds for the answer to a
// request to their origin instead of 30. A request to an origin without a leader is lost, and a
// mirror meanwhile answers reads from what it has. Call it before the first server starts.
var ShortenSourceWait = sync.OnceFunc(func() { srcConsumerWaitTime = sourceWait })

//go:linkname srcConsumerWaitTime github.com/nats-io/nats-server/v2/server.srcConsumerWaitTime
var srcConsumerWaitTime time.Duration

// AllowAlone lets a server be the only member of its cluster. nats-server otherwise starts no Raft
// group until it has a route. So it gets the entry of another server that has no connections. Call
// it before the server starts.
func AllowAlone(srv *server.Server) error {
	fields := reflect.ValueOf(srv).Elem()
	size, err := Field[int](fields, "routesPoolSize")
	if err != nil {
		return err
	}
	routes := fields.FieldByName("routes")
	if !routes.IsValid() || routes.Kind() != reflect.Map || routes.Type().Elem().Kind() != reflect.Slice {
		return fmt.Errorf("%w: %s has no map of routes", ErrServer, server.VERSION)
	}
	routes = reflect.NewAt(routes.Type(), unsafe.Pointer(routes.UnsafeAddr())).Elem()
	routes.SetMapIndex(reflect.ValueOf("none"), reflect.MakeSlice(routes.Type().Elem(), *size, *size))
	return nil
}
