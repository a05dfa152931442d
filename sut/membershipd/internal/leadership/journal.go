package leadership

import (
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/await"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
)

const (
	gatherFor    = 250 * time.Millisecond // moves within this time share a line of the log
	namesPerLine = 20
	// Names need the lock of JetStream, which a disk that hangs can keep. A stop must not wait for that.
	namesWithin, namesWithinAtStop = 10 * time.Second, 100 * time.Millisecond
)

// An action is how a leader was moved.
type action string

const (
	stepDown action = "step-down"
	campaign action = "campaign"
	request  action = "request" // the leader, on any node, has stepped down when this one asked
)

// A batch is the moves of one line.
type batch struct {
	why    Reason
	action action
	groups []string // Raft groups, or what they belong to
}

// journal counts moves at once, and logs them a moment later. So its callers wait for no lock of the server.
type journal struct {
	log    *slog.Logger
	counts [numReasons]atomic.Uint64

	mu      sync.Mutex
	batches []batch
	timer   *time.Timer // nil without batches
}

// Moves returns how many leaders each reason has moved. It has all reasons that can, also for a nil Owner.
func (o *Owner) Moves() map[Reason]uint64 {
	moves := map[Reason]uint64{}
	for why := range numReasons {
		switch {
		case reasons[why].moves == never:
		case o == nil:
			moves[why] = 0
		default:
			moves[why] = o.journal.counts[why].Load()
		}
	}
	return moves
}

func (o *Owner) record(why Reason, how action, group string) {
	if o == nil {
		return
	}
	j := &o.journal
	j.mu.Lock()
	defer j.mu.Unlock()
	j.counts[why].Add(1)
	i := slices.IndexFunc(j.batches, func(b batch) bool { return b.why == why && b.action == how })
	if i < 0 {
		i, j.batches = len(j.batches), append(j.batches, batch{why: why, action: how})
	}
	j.batches[i].groups = append(j.batches[i].groups, group)
	if j.timer == nil {
		j.timer = time.AfterFunc(gatherFor, func() { o.flush(namesWithin) })
	}
}

// flush logs the moves so far. A group whose asset is not found in time appears under its own name.
func (o *Owner) flush(within time.Duration) {
	batches := o.journal.take()
	if len(batches) == 0 {
		return
	}
	var found map[string]string
	_, inTime := await.AtMost(within, func() { found = namesOfGroups(o.srv) })
	for _, b := range batches {
		for i, group := range b.groups {
			if inTime && found[group] != "" {
				b.groups[i] = found[group]
			}
		}
		o.journal.write(b)
	}
}

func (j *journal) take() (batches []batch) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.timer != nil {
		j.timer.Stop()
	}
	batches, j.batches, j.timer = j.batches, nil, nil
	return batches
}

// write names the first groups of a batch, and the others only at the level DEBUG. Consumers come last.
func (j *journal) write(b batch) {
	slices.Sort(b.groups)
	slices.SortStableFunc(b.groups, func(a, b string) int { return strings.Count(a, "/") - strings.Count(b, "/") })
	log := j.log.Info
	if reasons[b.why].moves == atFault {
		log = j.log.Warn
	}
	for names := range slices.Chunk(b.groups, namesPerLine) {
		log("this node moves leaders", "reason", b.why.String(), "action", string(b.action), "why", reasons[b.why].why,
			"groups", len(b.groups), "what", strings.Join(names, ", "))
		log = j.log.Debug
	}
}

func namesOfGroups(srv *server.Server) map[string]string {
	names := map[string]string{}
	if js := seam.OpenJetStream(srv); js != nil {
		for _, a := range js.Assets() {
			names[a.Group] = a.Name()
		}
	}
	return names
}
