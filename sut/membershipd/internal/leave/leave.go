// Package leave takes a node out of its cluster, once the other nodes have its streams.
package leave

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/dustin/go-humanize/english"
	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/sut/base/durable"
	"github.com/unibus/unibus/sut/membershipd/control"
	"github.com/unibus/unibus/sut/membershipd/internal/api"
	"github.com/unibus/unibus/sut/membershipd/internal/streams"
)

const (
	leftFile       = "removed.json"   // in the data directory of a node that was removed from its cluster
	evacuateWait   = 30 * time.Second // before the cluster is asked again to copy this node's streams
	evacuateAnswer = 2 * time.Second  // the request is lost if the meta leader changes
)

// WasRemoved reports whether this node was removed from its cluster.
func WasRemoved(dataDir string) (bool, error) {
	_, err := os.Stat(filepath.Join(dataDir, leftFile))
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	return err == nil, err
}

// Server lists the streams of this node.
type Server interface {
	Jsz(*server.JSzOptions) (*server.JSInfo, error)
}

// Leaver answers requests to leave the cluster.
type Leaver struct {
	node, dir string
	srv       Server
	sys       streams.Client
	done      chan struct{}

	mu    sync.Mutex
	asked time.Time // when the cluster was last asked to copy this node's streams
}

// New returns the Leaver of a node. sys is in the system account.
func New(node, dataDir string, srv Server, sys *nats.Conn) *Leaver {
	return &Leaver{node: node, dir: dataDir, srv: srv, sys: streams.Client{NC: sys}, done: make(chan struct{})}
}

// Done is closed when the node has left, and must stop.
func (l *Leaver) Done() <-chan struct{} { return l.done }

// Listen hears requests until ctx ends.
func (l *Leaver) Listen(ctx context.Context, nc *nats.Conn) error {
	sub, err := nc.Subscribe(api.LeaveSubject(l.node), func(m *nats.Msg) {
		resp, err := l.leave(ctx)
		if err != nil {
			resp.Waits = err.Error()
		}
		if body, err := json.Marshal(resp); err == nil {
			_ = m.Respond(body) // who asks asks again
		}
	})
	if err != nil {
		return fmt.Errorf("listen for requests to leave: %w", err)
	}
	context.AfterFunc(ctx, func() { _ = sub.Unsubscribe() })
	return nil
}

// leave stops the node for good, once the others have all of its streams.
func (l *Leaver) leave(ctx context.Context) (resp control.NodeRemoveResponse, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if time.Since(l.asked) > evacuateWait {
		ctx, cancel := context.WithTimeout(ctx, evacuateAnswer)
		defer cancel()
		err := l.sys.Call(ctx, server.JSApiEvacuateServer, server.JSApiMetaServerEvacuateRequest{Server: l.node},
			&struct{}{})
		if err != nil {
			return resp, fmt.Errorf("ask the other nodes to copy the streams of %s: %w", l.node, err)
		}
		l.asked = time.Now()
	}
	left, err := l.streams()
	if err != nil || left > 0 {
		resp.Waits = fmt.Sprintf("the other nodes copy %s of %s", english.Plural(left, "stream", ""), l.node)
		return resp, err
	}
	body, err := json.Marshal(map[string]time.Time{"removed": time.Now().UTC()})
	if err != nil {
		return resp, err
	}
	if err := durable.Replace(filepath.Join(l.dir, leftFile), append(body, '\n')); err != nil {
		return resp, err
	}
	select {
	case <-l.done:
	default:
		close(l.done)
	}
	resp.Waits, resp.Stopping = l.node+" is stopping", true
	return resp, nil
}

// streams counts those that another node could have instead. A stream with a replica on every node
// simply loses one.
func (l *Leaver) streams() (left int, err error) {
	all, err := l.srv.Jsz(&server.JSzOptions{Accounts: true, Streams: true, Config: true})
	if err != nil {
		return 0, fmt.Errorf("list the streams of %s: %w", l.node, err)
	}
	for _, account := range all.AccountDetails {
		for _, s := range account.Streams {
			if s.Config == nil || s.Config.Replicas < all.Meta.Size {
				left++
			}
		}
	}
	return left, nil
}
