package space

import "time"

// This file estimates a disk's free space between its reports. Several leaders accept writes for the same disk at
// once, and a report does not show the writes that are still on their way. So each accepted write is subtracted from
// the reported free space until the disk shows it. For example, if a disk reports 100 MiB free and leaders accept 30
// MiB, the estimate is 70 MiB. If the next report says 80 MiB, 20 MiB have arrived and 10 MiB remain in flight.
//
// A report (reports.go) is a node's periodic broadcast. It gives the Size and the Free bytes of the node's disk, and
// the writes that the node has accepted as a leader. Reserve is the part of a disk that is set aside for writes that
// cannot be refused.

const (
	// inFlightWindow is the longest time that an accepted write counts as in flight. A write may never show up as used
	// space, for example because it replaced another message.
	inFlightWindow = 2 * time.Second
	// Writes that add up to 1/reportDivisor of a disk's remaining room trigger an early report.
	reportDivisor = 16
)

type pendingWrite struct {
	at    time.Time
	bytes int64
}

// pendingWrites is a queue of writes in flight, oldest first.
type pendingWrites struct {
	list []pendingWrite
	sum  int64
}

// add drops the writes that are older than inFlightWindow, and appends a new write.
func (t *pendingWrites) add(bytes int64, now time.Time) {
	for len(t.list) > 0 && now.Sub(t.list[0].at) > inFlightWindow {
		t.settle(t.list[0].bytes)
	}
	if bytes > 0 {
		t.list = append(t.list, pendingWrite{at: now, bytes: bytes})
		t.sum += bytes
	}
}

// settle removes the given number of bytes, starting with the oldest write.
func (t *pendingWrites) settle(bytes int64) {
	for bytes > 0 && len(t.list) > 0 {
		oldest := &t.list[0]
		part := min(bytes, oldest.bytes)
		oldest.bytes -= part
		t.sum -= part
		bytes -= part
		if oldest.bytes == 0 {
			t.list = t.list[1:]
		}
	}
}

// A disk is a node's last report, together with the writes that are on their way to that node.
type disk struct {
	report

	heardAt      time.Time     // when the report arrived
	pending      pendingWrites // reported as accepted by any node, but not yet visible in Free
	unreported   int64         // bytes accepted by this node since this node's last report
	unmeasured   int64         // bytes reported as accepted since the disk's own last report
	unattributed int64         // bytes in flight from nodes whose reports do not say for which disks

	// lowestFree is the lowest recent value of Free. Only a new low counts as the arrival of pending writes, because a
	// Raft log repeatedly takes and frees the same space.
	lowestFree   int64
	lowestFreeAt time.Time
}

// update stores a new report from the disk's node, and settles the pending writes that the report shows.
func (d *disk) update(r report, now time.Time) {
	if r.Free < d.lowestFree || now.Sub(d.lowestFreeAt) > inFlightWindow {
		d.pending.settle(max(d.lowestFree-r.Free, 0))
		d.lowestFree, d.lowestFreeAt = r.Free, now
	}
	d.report = r
	d.heardAt = now
	d.unmeasured = 0
}

// estimatedFree returns the estimated free space once all writes in flight have arrived.
func (d *disk) estimatedFree() int64 { return d.Free - d.pending.sum - d.unreported - d.unattributed }

// leavesFree reports whether at least free bytes remain after a write of the given bytes. It is always true for a
// volume of unknown size.
func (d *disk) leavesFree(free, bytes int64) bool {
	return d.Size == 0 || d.estimatedFree()-bytes >= free
}

// worthReporting reports whether bytes is large enough, relative to the disk's remaining room, for an early report.
func (d *disk) worthReporting(bytes int64) bool {
	// The lower bound keeps an almost full disk from triggering a report for every small write.
	room := max(d.estimatedFree()-d.Reserve(), d.Reserve()/4)
	return d.Size > 0 && bytes > room/reportDivisor
}
