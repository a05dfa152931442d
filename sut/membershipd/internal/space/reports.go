package space

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/sut/membershipd/internal/tick"
)

// This file runs the loop in which each node measures its disk, broadcasts a report, and checks whether it must "step
// out", that is, stop its server for lack of space (stepout.go). From all nodes' reports, the Budget keeps one disk
// value per node, which estimates the free space that is left after the writes in flight (pending.go). With these
// estimates it decides which writes to accept. A disk's reserve is the space that is set aside for writes that cannot
// be refused, such as acks and snapshots.
//
// For example, a write that n1 accepts for n2's disk moves through these fields of the disk value for n2:
//
//	n1 accepts the write        n1 adds it to unreported
//	n1 reports it in Accepted   n1 clears unreported, and every node adds it to pending and unmeasured
//	n2 reports its free space   every node clears unmeasured, and removes from pending what has arrived
//
// If unmeasured grows large, n2 measures and reports early.

const (
	reportSubject  = "unibus.internal.space" // in account CONTROL, which users cannot reach
	reportInterval = time.Second
	// A node that is near its reserve and can step out measures more often, because catch-ups, mirrors and other
	// programs write without going through the budget.
	fastInterval = 100 * time.Millisecond
	// A node that has not reported for this long is assumed to be down, and its disk no longer blocks writes.
	reportTTL = 5 * time.Second
)

// A report is a node's periodic broadcast about its disk. Nodes of different releases exchange reports, so fields may
// only be added.
type report struct {
	Volume
	Node          string `json:"node"`
	NoDescriptors bool   `json:"no_files,omitempty"` // see Server.NoDescriptors
	CaughtUp      bool   `json:"current,omitempty"`  // see Server.CaughtUp
	CanStepOut    bool   `json:"spare,omitempty"`    // the node is not needed, and will step out before its disk is full
	// Accepted holds the bytes that the node has accepted since its last report, by destination node. Release 0.5.0
	// sends and reads only InFlight, the total of the recently accepted bytes for all destinations.
	Accepted map[string]int64 `json:"accepted"`
	InFlight int64            `json:"in_flight"`
}

// ReportNow makes this node measure and report immediately. It does not block.
func (b *Budget) ReportNow() { b.reportNow.Send() }

// CheckDescriptors triggers a report if this node is short of file descriptors, or was at its last report. It does not
// block.
func (b *Budget) CheckDescriptors() {
	if b.noDescriptors.Load() || b.server.FewDescriptors() {
		b.ReportNow()
	}
}

// Run exchanges reports with the other nodes until ctx ends. It returns an error that wraps ErrStepsOut when the node
// must stop and wait for space.
func (b *Budget) Run(ctx context.Context, nc *nats.Conn) error {
	reports, err := nc.Subscribe(reportSubject, func(m *nats.Msg) {
		var r report
		if json.Unmarshal(m.Data, &r) == nil && r.Node != b.cfg.Node {
			b.mu.Lock()
			defer b.mu.Unlock()
			b.recordReport(r, time.Now())
		}
	})
	if err != nil {
		return fmt.Errorf("subscribe to disk space reports: %w", err)
	}
	defer reports.Unsubscribe() //nolint:errcheck // the connection is about to close
	// A question is another node's request for a fresh report.
	questions, err := nc.Subscribe(questionSubject, b.answer)
	if err != nil {
		return fmt.Errorf("subscribe to disk space queries: %w", err)
	}
	defer questions.Unsubscribe() //nolint:errcheck // the connection is about to close
	w := &stepOutWatch{Budget: b, startedAt: time.Now(), freeAtStart: b.cfg.Volume().Free}
	for {
		r := b.measure()
		w.assess(&r)
		left := b.recordOwnReport(&r, time.Now())
		if r.Size > 0 || r.NoDescriptors { // a size of 0 means unknown, which is not worth a report
			body, _ := json.Marshal(r)          // cannot fail
			_ = nc.Publish(reportSubject, body) // a lost report is followed by the next
		}
		if w.shouldStepOut(r, left) && w.confirm(ctx, nc) {
			return fmt.Errorf("%w: %d MiB are free", ErrStepsOut, r.Free>>20)
		}
		pause := reportInterval
		if r.CanStepOut && left < 2*r.Reserve() {
			pause = fastInterval
		}
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(tick.Next(pause)):
		case <-b.reportNow:
		}
	}
}

func (b *Budget) measure() report {
	return report{
		Volume: b.cfg.Volume(), Node: b.cfg.Node, NoDescriptors: b.server.NoDescriptors(), CaughtUp: b.server.CaughtUp(),
	}
}

// recordOwnReport fills in the accepted writes of this node's report, and records the report locally. It returns the
// free space on this node's disk after the writes in flight.
func (b *Budget) recordOwnReport(r *report, now time.Time) (left int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.noDescriptors.Store(r.NoDescriptors)
	b.recentlyAccepted.add(b.unreportedTotal, now)
	b.unreportedTotal = 0
	r.InFlight = b.recentlyAccepted.sum
	r.Accepted = map[string]int64{}
	for _, d := range b.disks {
		r.Accepted[d.Node] = d.unreported
		d.unreported = 0
	}
	return b.recordReport(*r, now).estimatedFree()
}

// recordReport updates the estimates from a report by any node, including this one, and returns that node's disk. The
// caller must hold b.mu.
func (b *Budget) recordReport(r report, now time.Time) *disk {
	b.disks = slices.DeleteFunc(b.disks, func(d *disk) bool { return now.Sub(d.heardAt) > reportTTL })
	for _, d := range b.disks {
		d.pending.add(r.Accepted[d.Node], now)
		d.unmeasured += r.Accepted[d.Node]
	}
	i := slices.IndexFunc(b.disks, func(d *disk) bool { return d.Node == r.Node })
	if i < 0 {
		i = len(b.disks)
		b.disks = append(b.disks, &disk{})
	}
	b.disks[i].update(r, now)
	unattributed := b.unattributedBytes()
	for _, d := range b.disks {
		d.unattributed = unattributed
		if d.Node == b.cfg.Node && d.worthReporting(d.unmeasured) {
			b.ReportNow()
		}
	}
	return b.disks[i]
}

// unattributedBytes returns the bytes in flight from nodes that run 0.5.0. Their reports do not say for which disks the
// writes are, so the bytes count against every disk. The caller must hold b.mu.
func (b *Budget) unattributedBytes() (bytes int64) {
	for _, d := range b.disks {
		if d.Accepted == nil {
			bytes += d.InFlight
		}
	}
	return bytes
}

func (b *Budget) reports() (all []report) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, d := range b.disks {
		all = append(all, d.report)
	}
	return all
}
