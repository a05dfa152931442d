package experiment

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/observe"
)

// ownConnection begins the names of the test clients' connections. All others are the application's.
const ownConnection = "chaos test client "

// Open connections come first, so that one that closes in between is in one of the lists.
var connzQueries = []string{"/connz?subs=1&limit=10000", "/connz?state=closed&sort=stop&limit=256"}

// connz is a part of nats-server's /connz.
type connz struct {
	Server      string       `json:"server_id"` // changes with every start
	Connections []connection `json:"connections"`
}

type connection struct {
	ID       uint64   `json:"cid"`
	Name     string   `json:"name"`
	Lang     string   `json:"lang"`
	Closed   string   `json:"reason"` // "" while it is open
	Sent     int64    `json:"in_msgs"`
	Received int64    `json:"out_msgs"`
	Subjects []string `json:"subscriptions_list"`
}

// ofApplication is false for test clients, and for probes that only open a socket.
func (c connection) ofApplication() bool {
	return !strings.HasPrefix(c.Name, ownConnection) &&
		(c.Name != "" || c.Lang != "" || c.Sent > 0 || c.Received > 0 || len(c.Subjects) > 0)
}

// listens tells whether it waits for more than the answers to its own requests.
func (c connection) listens() bool {
	return slices.ContainsFunc(c.Subjects, func(s string) bool {
		return !strings.HasPrefix(s, "_INBOX.") || !strings.HasSuffix(s, ".*")
	})
}

// flow is when messages were seen to pass in one direction.
type flow struct {
	polls       int
	first, last time.Time
}

// Messages that pass for this long, and in this many polls, are more than an application's start.
const (
	steadyFor   = 2 * time.Second
	steadyPolls = 3
)

func (f *flow) add(passed bool, now time.Time) {
	if !passed {
		return
	}
	if f.polls++; f.polls == 1 {
		f.first = now
	}
	f.last = now
}

func (f *flow) seen() bool   { return f.polls > 0 }
func (f *flow) steady() bool { return f.polls >= steadyPolls && f.last.Sub(f.first) >= steadyFor }

// activity is what the nodes have seen of the application during some time.
type activity struct {
	connected      bool // now, or with a short connection in that time
	listens        bool // now
	sent, received flow
	closed         string // why a node last closed a connection
	blind          error  // why a node did not answer the last poll
}

// watch follows the application's connections through the nodes' monitoring.
type watch struct {
	activity

	short bool                  // a connection was used and has ended
	known map[string]connection // by server and id
	// stale are the nodes whose next answer only shows what happened before the watch began.
	stale map[cluster.NodeID]bool
}

// watchFromNow ignores what the nodes have counted so far.
func watchFromNow(ctx context.Context, c cluster.Cluster) *watch {
	w := &watch{stale: map[cluster.NodeID]bool{}}
	for _, n := range c.Nodes() {
		w.stale[n.ID()] = true
	}
	w.poll(ctx, c)
	return w
}

func (w *watch) poll(ctx context.Context, c cluster.Cluster) {
	answers := map[cluster.NodeID][]connz{}
	var blind error
	for _, n := range c.Nodes() {
		lists := make([]connz, len(connzQueries))
		var err error
		for i := 0; i < len(lists) && err == nil; i++ {
			err = observe.GetJSON(ctx, n.Endpoints().Monitor+connzQueries[i], &lists[i])
		}
		if err != nil {
			blind = fmt.Errorf("%s does not list its connections: %w", n.ID(), err)
			continue
		}
		answers[n.ID()] = lists
	}
	if ctx.Err() == nil { // an interrupted poll says less than the one before
		w.add(answers, time.Now())
		w.blind = blind
	}
}

func (w *watch) add(answers map[cluster.NodeID][]connz, now time.Time) {
	if w.known == nil {
		w.known = map[string]connection{}
	}
	var open, listens, sent, received bool
	for node, lists := range answers {
		for _, list := range lists {
			for _, c := range slices.Backward(list.Connections) { // the last closed one comes first
				if !c.ofApplication() {
					continue
				}
				key := fmt.Sprintf("%s/%d", list.Server, c.ID)
				before, known := w.known[key]
				w.known[key] = c
				if c.Closed == "" {
					open, listens = true, listens || c.listens()
				} else if before.Closed == "" {
					w.closed = c.Closed
				}
				if w.stale[node] {
					continue
				}
				in, out := c.Sent > before.Sent, c.Received > before.Received
				sent, received = sent || in, received || out
				w.short = w.short || c.Closed != "" && (in || out || !known && c.Closed == "Client Closed")
			}
		}
		delete(w.stale, node)
	}
	w.connected, w.listens = open || w.short, listens
	w.sent.add(sent, now)
	w.received.add(received, now)
}

// absent explains an application without a connection.
func (a activity) absent() string {
	why := "no node has a connection from it"
	if a.closed != "" {
		why += "; the last one ended with: " + a.closed
	}
	if a.blind != nil {
		why += "; " + a.blind.Error()
	}
	return why
}

// lacks tells what a connected application did before the faults, and does not do now.
func (a activity) lacks(before activity) string {
	switch {
	case !a.sent.seen() && (before.sent.steady() || before.sent.seen() && !before.listens && !a.listens):
		return "it is connected, but no longer sends messages"
	case !a.received.seen() && before.received.steady():
		return "it is connected, but no longer receives messages"
	case before.listens && !a.listens && !a.sent.seen() && !a.received.seen():
		return "it is connected, but has lost its subscriptions"
	}
	return ""
}
