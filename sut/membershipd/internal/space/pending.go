package space

import "time"

const (
	// An accepted write counts as used until the disk shows it, but no longer than this: it may have replaced another.
	inFlight = 2 * time.Second
	// Writes of one part in so many of a disk's room are worth a report.
	reportShare = 16
)

type taking struct {
	at    time.Time
	bytes int64
}

// takings are writes in flight, the oldest first.
type takings struct {
	list []taking
	sum  int64
}

// add also forgets the writes that are too old.
func (t *takings) add(bytes int64, now time.Time) {
	for len(t.list) > 0 && now.Sub(t.list[0].at) > inFlight {
		t.settle(t.list[0].bytes)
	}
	if bytes > 0 {
		t.list, t.sum = append(t.list, taking{now, bytes}), t.sum+bytes
	}
}

// settle forgets the oldest bytes.
func (t *takings) settle(bytes int64) {
	for bytes > 0 && len(t.list) > 0 {
		oldest := &t.list[0]
		part := min(bytes, oldest.bytes)
		oldest.bytes, t.sum, bytes = oldest.bytes-part, t.sum-part, bytes-part
		if oldest.bytes == 0 {
			t.list = t.list[1:]
		}
	}
}

// A disk is the last report of a node, and the writes that are on their way to it.
type disk struct {
	report

	heard      time.Time
	pending    takings
	unreported int64 // accepted here since this node's last report
	unmeasured int64 // reported by others since the disk's own last report
	unaimed    int64 // in flight from nodes that do not say for which disks

	// Only a new low of the free space shows a write. A Raft log takes the same space again and again.
	low   int64
	lowAt time.Time
}

func (d *disk) measured(r report, now time.Time) {
	if r.Free < d.low || now.Sub(d.lowAt) > inFlight {
		d.pending.settle(max(d.low-r.Free, 0))
		d.low, d.lowAt = r.Free, now
	}
	d.report, d.heard, d.unmeasured = r, now, 0
}

// left is the free space after the writes in flight.
func (d *disk) left() int64 { return d.Free - d.pending.sum - d.unreported - d.unaimed }

// keeps reports whether so much stays free after a write. An unknown volume takes any.
func (d *disk) keeps(free, bytes int64) bool { return d.Size == 0 || d.left()-bytes >= free }

// feels reports whether so many bytes are worth a report.
func (d *disk) feels(bytes int64) bool {
	return d.Size > 0 && bytes > max(d.left()-d.Reserve(), d.Reserve()/4)/reportShare
}
