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

const (
	subject  = "unibus.internal.space" // in account CONTROL, which users cannot reach
	interval = time.Second
	// Near its reserve a node measures more often: catch-ups, mirrors and other programs announce no writes.
	hurried = 100 * time.Millisecond
	// A node that is silent for so long holds up no writes.
	forgetAfter = 5 * time.Second
)

// A report is what a node says of itself. Nodes of different releases exchange it: only add fields.
type report struct {
	Volume
	Node    string `json:"node"`
	NoFiles bool   `json:"no_files,omitempty"`
	Current bool   `json:"current,omitempty"`
	Spare   bool   `json:"spare,omitempty"` // it will step out before its disk is full
	// Accepted has the bytes for each node since the last report. 0.5.0 knows only InFlight, the recent ones for any.
	Accepted map[string]int64 `json:"accepted"`
	InFlight int64            `json:"in_flight"`
}

// Kick has this node measure and report now.
func (b *Budget) Kick() { b.kicks.Send() }

// CheckFiles has this node report now if it is short of descriptors, or was at its last report. It does not block.
func (b *Budget) CheckFiles() {
	if b.noFiles.Load() || b.server.FewFiles() {
		b.Kick()
	}
}

// Run exchanges reports until ctx ends. It returns ErrStepsOut when the node must stop, and wait for room.
func (b *Budget) Run(ctx context.Context, nc *nats.Conn) error {
	reports, err := nc.Subscribe(subject, func(m *nats.Msg) {
		var r report
		if json.Unmarshal(m.Data, &r) == nil && r.Node != b.cfg.Node {
			b.mu.Lock()
			defer b.mu.Unlock()
			b.note(r, time.Now())
		}
	})
	if err != nil {
		return fmt.Errorf("listen for the space of other nodes: %w", err)
	}
	defer reports.Unsubscribe() //nolint:errcheck // the connection is about to close
	questions, err := nc.Subscribe(questionSubject, b.answer)
	if err != nil {
		return fmt.Errorf("listen for questions about space: %w", err)
	}
	defer questions.Unsubscribe() //nolint:errcheck // the connection is about to close
	w := &watch{Budget: b, began: time.Now(), freeAtStart: b.cfg.Volume().Free}
	for {
		r := b.measure()
		w.judge(&r)
		left := b.account(&r, time.Now())
		if r.Size > 0 || r.NoFiles {
			body, _ := json.Marshal(r)    // cannot fail
			_ = nc.Publish(subject, body) // the next report follows
		}
		if w.due(r, left) && w.confirm(ctx, nc) {
			return fmt.Errorf("%w: %d MiB are free", ErrStepsOut, r.Free>>20)
		}
		pause := interval
		if r.Spare && left < 2*r.Reserve() {
			pause = hurried
		}
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(tick.Next(pause)):
		case <-b.kicks:
		}
	}
}

func (b *Budget) measure() report {
	return report{Volume: b.cfg.Volume(), Node: b.cfg.Node, NoFiles: b.server.NoFiles(), Current: b.server.Current()}
}

// account adds the accepted writes to this node's report. It returns what those in flight leave of this node's disk.
func (b *Budget) account(r *report, now time.Time) (left int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.noFiles.Store(r.NoFiles)
	b.accepted.add(b.unreported, now)
	r.InFlight, r.Accepted, b.unreported = b.accepted.sum, map[string]int64{}, 0
	for _, d := range b.disks {
		r.Accepted[d.Node], d.unreported = d.unreported, 0
	}
	return b.note(*r, now).left()
}

// note returns the disk of the report's node. The caller holds the lock.
func (b *Budget) note(r report, now time.Time) *disk {
	b.disks = slices.DeleteFunc(b.disks, func(d *disk) bool { return now.Sub(d.heard) > forgetAfter })
	for _, d := range b.disks {
		d.pending.add(r.Accepted[d.Node], now)
		d.unmeasured += r.Accepted[d.Node]
	}
	i := slices.IndexFunc(b.disks, func(d *disk) bool { return d.Node == r.Node })
	if i < 0 {
		i, b.disks = len(b.disks), append(b.disks, &disk{})
	}
	b.disks[i].measured(r, now)
	var unaimed int64
	for _, d := range b.disks {
		if d.Accepted == nil {
			unaimed += d.InFlight
		}
	}
	for _, d := range b.disks {
		d.unaimed = unaimed
		if d.Node == b.cfg.Node && d.feels(d.unmeasured) {
			b.Kick()
		}
	}
	return b.disks[i]
}

func (b *Budget) reports() (all []report) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, d := range b.disks {
		all = append(all, d.report)
	}
	return all
}
