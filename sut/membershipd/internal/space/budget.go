// Package space is the budget for the disks of a cluster. A write that finds no space ends its node, and a follower
// cannot refuse one. So each node tells the others how much it has left, and all refuse what the fullest cannot take.
//
// The budget goes by the file system. It therefore counts all streams, Raft logs and files of other programs.
package space

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/sut/membershipd/internal/tick"
)

const (
	subject  = "unibus.internal.space" // in account CONTROL, which users cannot reach
	interval = time.Second
	// A node that is silent for so long holds up no writes.
	forgetAfter = 5 * time.Second
	// An accepted write may not have reached the disks. For so long it counts on top of what they hold.
	inFlight = 2 * time.Second
	// A node reports at once when it has accepted one part in so many of the room.
	reportShare = 16
)

// Left is what a node has.
type Left struct {
	Volume
	NoFiles bool `json:"no_files,omitempty"` // it has no descriptors for another replica
}

type report struct {
	Left
	Node     string `json:"node"`
	InFlight int64  `json:"in_flight"` // bytes that the node has accepted lately

	heard time.Time
}

type taking struct {
	at    time.Time
	bytes int64
}

// Budget decides on one node.
type Budget struct {
	node    string
	measure func() Left
	kicks   chan struct{}

	mu         sync.Mutex
	reports    map[string]report // this node's too
	takings    []taking          // in flight, as of the last report
	unreported int64
	room       [purposes]int64  // by the reports
	fullest    [purposes]report // the node that sets it
}

// New takes the name of this node. The budget refuses nothing until it runs.
func New(node string, measure func() Left) *Budget {
	return &Budget{node: node, measure: measure, kicks: make(chan struct{}, 1), reports: map[string]report{},
		room: [purposes]int64{math.MaxInt64, math.MaxInt64}}
}

// Take counts a write that needs so many bytes on each node, or says why it is refused. It does not block.
func (b *Budget) Take(p Purpose, bytes int64) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	if bytes > b.room[p]-b.unreported {
		r := &b.fullest[p]
		return fmt.Errorf("the disk of %s is too full for this write: %d MiB are free, %d MiB are reserved, and other "+
			"writes may be under way; delete data, or enlarge the disk", r.Node, r.Free>>20, r.Reserve()>>20)
	}
	b.unreported += bytes
	if b.unreported > b.room[p]/reportShare {
		b.Kick()
	}
	return nil
}

// TakeReplica is Take for a new stream or consumer, which also needs descriptors.
func (b *Budget) TakeReplica(p Purpose, bytes int64) error {
	b.mu.Lock()
	reports := slices.Collect(maps.Values(b.reports))
	b.mu.Unlock()
	for _, r := range reports {
		if r.NoFiles {
			return fmt.Errorf("%s is near its limit of open files; delete streams or consumers, or raise the limit", r.Node)
		}
	}
	return b.Take(p, bytes)
}

// TakeRecord is Take for a record of the control plane. A node has it in the bucket, the audit trail, their Raft logs,
// and up to twice in its copy of the users.
func (b *Budget) TakeRecord(bytes int, isNew bool) error {
	const copies = 6
	if isNew {
		return b.Take(Add, copies*int64(bytes))
	}
	return b.Take(Maintain, copies*int64(bytes))
}

// Kick has this node measure and report now.
func (b *Budget) Kick() {
	select {
	case b.kicks <- struct{}{}:
	default:
	}
}

// Run exchanges reports until ctx ends.
func (b *Budget) Run(ctx context.Context, nc *nats.Conn) error {
	sub, err := nc.Subscribe(subject, func(m *nats.Msg) {
		var r report
		if json.Unmarshal(m.Data, &r) == nil && r.Node != b.node {
			b.mu.Lock()
			defer b.mu.Unlock()
			b.note(r, time.Now())
		}
	})
	if err != nil {
		return fmt.Errorf("listen for the space of other nodes: %w", err)
	}
	defer sub.Unsubscribe() //nolint:errcheck // the connection is about to close
	ticks := tick.Every(ctx, interval)
	for {
		if r := b.look(time.Now()); r.Left != (Left{}) {
			body, _ := json.Marshal(r)    // cannot fail
			_ = nc.Publish(subject, body) // the next report follows
		}
		select {
		case <-ctx.Done():
			return nil
		case <-ticks:
		case <-b.kicks:
		}
	}
}

// look makes this node's report.
func (b *Budget) look(now time.Time) report {
	r := report{Left: b.measure(), Node: b.node}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.takings = slices.DeleteFunc(b.takings, func(t taking) bool { return now.Sub(t.at) > inFlight })
	b.takings, b.unreported = append(b.takings, taking{now, b.unreported}), 0
	for _, t := range b.takings {
		r.InFlight += t.bytes
	}
	b.note(r, now)
	return r
}

// note works out the room anew. The caller holds the lock.
func (b *Budget) note(latest report, now time.Time) {
	latest.heard = now
	b.reports[latest.Node] = latest
	maps.DeleteFunc(b.reports, func(_ string, r report) bool { return now.Sub(r.heard) > forgetAfter })
	for p := range purposes {
		least, flying := int64(math.MaxInt64), int64(0)
		for _, r := range b.reports {
			flying += r.InFlight
			if r.Size > 0 && r.room(p) < least {
				least, b.fullest[p] = r.room(p), r
			}
		}
		b.room[p] = least - flying
	}
}
