package leadership

import (
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
)

// This file counts and logs leader moves. A node can move thousands of leaders at once, so moves with the same
// reason and action are logged together.
//
// A move is a step-down or a campaign that the daemon has caused. Its Reason names the mechanism that asked for it;
// the table in reasons.go says whether a reason moves leaders routinely, after a fault, or never.

const (
	batchWindow  = 250 * time.Millisecond // moves within this time are logged together
	namesPerLine = 20
	// Looking up stream and consumer names needs JetStream's lock, which a hung disk can keep locked. A shutdown
	// must not wait for that.
	nameLookupTimeout       = 10 * time.Second
	nameLookupTimeoutAtStop = 100 * time.Millisecond
)

// An action is how a leader was moved.
type action string

const (
	stepDown   action = "step-down"
	campaign   action = "campaign"
	apiRequest action = "request" // this node asked the leader, on any node, to step down
)

// A batch holds the moves that are logged together.
type batch struct {
	reason Reason
	action action
	groups []string // Raft group names, or stream and consumer names
}

// A journal counts moves immediately and logs them a moment later, so that its callers never wait for a server lock.
type journal struct {
	log    *slog.Logger
	counts [numReasons]atomic.Uint64

	mu      sync.Mutex
	batches []batch
	timer   *time.Timer // flushes the batches; nil if there are none
}

// MoveCounts returns the number of leader moves by reason. It has an entry for every reason that can move a leader,
// even on a nil Owner.
func (o *Owner) MoveCounts() map[Reason]uint64 {
	moves := map[Reason]uint64{}
	for reason := range numReasons {
		switch {
		case reasonTable[reason].moves == movesNever:
		case o == nil:
			moves[reason] = 0
		default:
			moves[reason] = o.journal.counts[reason].Load()
		}
	}
	return moves
}

// record counts a move, and queues it for the log.
func (o *Owner) record(reason Reason, act action, group string) {
	if o == nil {
		return
	}
	j := &o.journal
	j.mu.Lock()
	defer j.mu.Unlock()
	j.counts[reason].Add(1)
	i := slices.IndexFunc(j.batches, func(b batch) bool { return b.reason == reason && b.action == act })
	if i < 0 {
		i = len(j.batches)
		j.batches = append(j.batches, batch{reason: reason, action: act})
	}
	j.batches[i].groups = append(j.batches[i].groups, group)
	if j.timer == nil {
		j.timer = time.AfterFunc(batchWindow, func() { o.flush(nameLookupTimeout) })
	}
}

// flush logs the queued moves, by stream or consumer name. If the lookup exceeds the timeout or finds nothing, it
// logs the Raft group's name instead.
func (o *Owner) flush(timeout time.Duration) {
	batches := o.journal.take()
	if len(batches) == 0 {
		return
	}
	var assetNames map[string]string
	_, inTime := await.AtMost(timeout, func() { assetNames = namesOfGroups(o.srv) })
	for _, b := range batches {
		for i, group := range b.groups {
			if inTime && assetNames[group] != "" {
				b.groups[i] = assetNames[group]
			}
		}
		o.journal.write(b)
	}
}

// take removes and returns the queued batches.
func (j *journal) take() (batches []batch) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.timer != nil {
		j.timer.Stop()
	}
	batches = j.batches
	j.batches = nil
	j.timer = nil
	return batches
}

// write logs a batch, streams before consumers. It logs the first namesPerLine names at INFO or WARN, and the rest
// at DEBUG.
func (j *journal) write(b batch) {
	slices.Sort(b.groups)
	// A consumer's name has one more slash than a stream's name.
	slices.SortStableFunc(b.groups, func(a, b string) int { return strings.Count(a, "/") - strings.Count(b, "/") })
	log := j.log.Info
	if reasonTable[b.reason].moves == movesOnFault {
		log = j.log.Warn
	}
	for names := range slices.Chunk(b.groups, namesPerLine) {
		log("this node moves leaders", "reason", b.reason.String(), "action", string(b.action),
			"why", reasonTable[b.reason].why, "groups", len(b.groups), "what", strings.Join(names, ", "))
		log = j.log.Debug
	}
}

// namesOfGroups maps Raft group names to stream and consumer names.
func namesOfGroups(srv *server.Server) map[string]string {
	names := map[string]string{}
	if js := seam.JetStreamOf(srv); js != nil {
		for _, a := range js.Assets() {
			names[a.Group] = a.Name()
		}
	}
	return names
}
