// Package founding gives a new cluster's meta group the right members and size, even if only a majority of the nodes
// is present for the first start.
//
// A vote from a node with an empty Raft log does not count towards a majority in nats-server, since the node may have
// lost its data. A new cluster thus normally needs all its nodes for the first election. With --new-cluster, a
// majority of nodes that have verified each other to be empty, the founders, may elect a leader; see [Founder.Run].
//
// nats-server also resets the group's size to its number of members whenever it adds one, which shrinks the quorum of
// a cluster that is not yet complete. [Founder] avoids that by registering the members before the first election, and
// [SizeTracker] restores the size when a node joins later.
package founding

import (
	"bufio"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/membershipd/internal/leadership"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/streams"
	"github.com/unibus/unibus/sut/membershipd/internal/sysreq"
	"github.com/unibus/unibus/sut/store"
)

// The meta group is the Raft group of all nodes, which assigns streams and consumers. Its members are identified by
// Raft peer IDs, which derive from node names. A server ID is different: it identifies one run of a server.

const (
	surveyInterval = time.Second     // between surveys; long enough for a campaign, which begins within 0.8 s
	surveyTimeout  = 2 * time.Second // for a connection or a response; allows for one lost packet
	// expectInterval is well below the 100 ms after which a new meta group campaigns at the earliest.
	expectInterval = 20 * time.Millisecond

	maxInfoLine = 64 << 10 // bytes
)

// A Founder manages one node's part in the cluster's first election.
type Founder struct {
	Name       string
	Routes     []string    // the route addresses of all nodes, including this one
	Advertise  string      // this node's entry in Routes, if it listens on another address
	NewCluster bool        // --new-cluster is set
	TLS        *tls.Config // for dialing a route address; nil if routes are not encrypted
	Log        *slog.Logger

	state atomic.Value // a string, see State
}

// Run returns when the cluster exists or ctx ends. sys must be a connection in the system account.
//
// With --new-cluster, each node repeatedly surveys the others, and decides only whether its own vote counts:
//
//	this or another node has data --------------------------> ignore the flag from now on
//	a route address is open, but its node does not answer --> wait: it may have data
//	a majority answers, and all are empty ------------------> let the vote count, and campaign
func (f *Founder) Run(ctx context.Context, srv *server.Server, owner *leadership.Owner, sys *nats.Conn) error {
	meta := seam.RaftNode(srv, streams.MetaGroup)
	if meta == nil {
		return nil
	}
	if !f.NewCluster {
		return expectMembers(ctx, srv, meta)
	}
	var founders []string // from the previous survey; nil unless this node's vote counts
	for {
		s := f.survey(ctx, srv, meta, sys)
		if s.withData != "" {
			if founders == nil {
				f.Log.Warn("--new-cluster is ignored: the cluster exists; remove the flag", "has_data", s.withData)
			}
			f.state.Store("--new-cluster is ignored, because " + s.withData + " has data")
			seam.SetFounders(meta, nil) // empty logs no longer count
			// If this node took part in the founding, the data may be the new cluster's. Keep its member list.
			if founders != nil {
				seam.SaveMembers(meta)
			}
			return nil
		}
		current, obstacle := s.founders(len(f.Routes))
		if founders == nil && current != nil {
			f.Log.Warn("voting for a new cluster; remove --new-cluster before the next start", "empty_nodes", s.empty)
		}
		founders = current
		f.state.Store(obstacle)
		seam.SetFounders(meta, founders) // makes them members, and lets this node's vote count; nil undoes that
		if founders != nil && meta.Leaderless() {
			_ = owner.Campaign(meta, leadership.Founding) // fails only if this node has just won
		}
		if !await.Sleep(ctx, surveyInterval) {
			return nil
		}
	}
}

// expectMembers registers all nodes as peers of the meta group before its first election, as soon as this node has a
// route to each of them. Otherwise the first leader would start as the only member, and the group's size would shrink
// to match. If that leader failed at this point, it could later lead without a real quorum.
func expectMembers(ctx context.Context, srv *server.Server, meta server.RaftNode) error {
	var expected []string
	for {
		switch lastIndex, _, _ := meta.Progress(); {
		// nats-server saves the member list only when the first leader has to add a peer, so save it here.
		case lastIndex > 0 && expected != nil: // the first election is over
			seam.SaveMembers(meta)
			return nil
		case lastIndex > 0: // the cluster exists, and this call has registered no members
			return nil
		}
		var others []string
		if size := meta.ClusterSize(); srv.NumRemotes()+1 >= size {
			for _, name := range slices.Sorted(maps.Keys(streams.NewestRoutes(streams.Routes(srv)))) {
				others = append(others, store.PeerID(name))
			}
			if len(others)+1 != size {
				others = nil
			}
		}
		if !slices.Equal(others, expected) {
			expected = others
			seam.ExpectMembers(meta, others)
		}
		if !await.Sleep(ctx, expectInterval) {
			return nil
		}
	}
}

// State describes what --new-cluster is waiting for, or why it is ignored. It returns "" without the flag.
func (f *Founder) State(clusterSize int) string {
	if state, _ := f.state.Load().(string); state != "" || !f.NewCluster {
		return state
	}
	return fmt.Sprintf("the first start needs %d nodes with --new-cluster", clusterSize/2+1)
}

// A storeSurvey is what a node has found out about the stores of all nodes, including its own.
type storeSurvey struct {
	open     []string // route addresses that accept connections
	empty    []string // nodes without streams and without entries in the meta group's log
	withData string   // a node that has streams or log entries, or "" if none was found

	// The server IDs for open and empty. An ID in openIDs is "" if the node at that address did not identify itself.
	openIDs, emptyIDs []string
}

// founders returns the Raft peer IDs of the nodes that may found a cluster of the given size. If the cluster cannot be
// founded yet, ids is nil and obstacle says why. obstacle is "" if there are merely too few nodes.
func (s storeSurvey) founders(size int) (ids []string, obstacle string) {
	// Equal numbers are not enough. An empty node whose own address is unreachable can still connect to this node,
	// and would make up for a frozen node that has data.
	if !slices.Equal(slices.Sorted(slices.Values(s.openIDs)), slices.Sorted(slices.Values(s.emptyIDs))) {
		return nil, fmt.Sprintf("--new-cluster waits until each open route address (%s) has a node that is known to "+
			"be empty (%s)", strings.Join(s.open, ", "), strings.Join(s.empty, ", "))
	}
	if len(s.empty) <= size/2 {
		return nil, ""
	}
	for _, name := range s.empty {
		ids = append(ids, store.PeerID(name))
	}
	return ids, ""
}

// survey finds out which nodes have data. It uses nats-server's monitoring requests, which nodes of older releases
// answer too.
func (f *Founder) survey(ctx context.Context, srv *server.Server, meta server.RaftNode, sys *nats.Conn) storeSurvey {
	if last, _, _ := meta.Progress(); last > 0 {
		return storeSurvey{withData: f.Name}
	}
	var s storeSurvey
	s.open, s.openIDs = f.reachableRoutes(ctx, srv.ID())
	ids := map[string]string{f.Name: srv.ID()}
	for name, route := range streams.NewestRoutes(streams.Routes(srv)) {
		ids[name] = route.RemoteID
	}
	for _, name := range slices.Sorted(maps.Keys(ids)) {
		switch has, err := hasData(ctx, sys, ids[name]); {
		case has:
			s.withData = name
		case err != nil:
			f.Log.Debug("cannot tell whether a node has data", "peer", name, "error", err)
		default:
			s.empty = append(s.empty, name)
			s.emptyIDs = append(s.emptyIDs, ids[name])
		}
	}
	return s
}

func hasData(ctx context.Context, sys *nats.Conn, serverID string) (bool, error) {
	ctx, cancel := context.WithTimeout(ctx, surveyTimeout)
	defer cancel()
	groups, err := sysreq.Raftz(ctx, sys, serverID, streams.AccountSystem)
	if err != nil {
		return false, err
	}
	meta, runs := groups[streams.MetaGroup]
	if !runs {
		return false, errors.New("its meta group does not run")
	}
	js, err := sysreq.Jsz(ctx, sys, serverID)
	hasStreams := err == nil && js.Streams > 0
	return meta.PIndex > 0 || hasStreams, err // PIndex is the last index of the Raft log
}

// reachableRoutes returns the route addresses that accept TCP connections. Unlike the server's list of routes, this
// includes nodes that are frozen, or that reject this node's password or certificate. serverIDs has the ID of the
// server at each of those addresses, or "" if the server did not identify itself.
func (f *Founder) reachableRoutes(ctx context.Context, ownID string) (open, serverIDs []string) {
	accepts := make([]bool, len(f.Routes))
	ids := make([]string, len(f.Routes))
	var dials sync.WaitGroup
	for i, route := range f.Routes {
		if route == f.Advertise { // behind NAT, a node may not reach itself
			accepts[i] = true
			ids[i] = ownID
			continue
		}
		dials.Go(func() {
			conn, err := (&net.Dialer{Timeout: surveyTimeout}).DialContext(ctx, "tcp", route)
			if err != nil {
				return
			}
			defer conn.Close() //nolint:errcheck // no data was written
			accepts[i] = true
			if ids[i], err = f.readServerID(ctx, conn, route); err != nil {
				f.Log.Debug("cannot tell which node has a route address", "address", route, "error", err)
			}
		})
	}
	dials.Wait()
	for i, route := range f.Routes {
		if accepts[i] {
			open = append(open, route)
			serverIDs = append(serverIDs, ids[i])
		}
	}
	return open, serverIDs
}

// readServerID reads the INFO line with which a server greets a new route connection, and returns the server's ID.
func (f *Founder) readServerID(ctx context.Context, conn net.Conn, route string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, surveyTimeout)
	defer cancel()
	stop := context.AfterFunc(ctx, func() { _ = conn.SetDeadline(time.Now()) }) // fails only if conn is closed
	defer stop()
	var greeting io.Reader = conn
	if f.TLS != nil { // on a route, the handshake precedes INFO
		config := f.TLS.Clone()
		config.ServerName, _, _ = net.SplitHostPort(route) // the address was just dialed
		greeting = tls.Client(conn, config)
	}
	line, err := bufio.NewReader(io.LimitReader(greeting, maxInfoLine)).ReadString('\n')
	if err != nil {
		return "", err
	}
	var info server.Info
	if err := json.Unmarshal([]byte(strings.TrimPrefix(line, "INFO ")), &info); err != nil {
		return "", fmt.Errorf("parse the server's INFO: %w", err)
	}
	return info.ID, nil
}
