package queue

import (
	"context"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"time"

	"github.com/unibus/unibus/sut/base/await"
)

// Most of a cluster's CPU time goes into short busy phases: creating or removing containers, starting daemons, and
// checking the evidence. A cluster must hold a turn during such a phase, and there is one turn for each CPU core (at
// least two). Steady traffic and idle waiting need no turn.
//
// A timed cluster measures a failover, which another cluster's busy phase would distort. It holds a single turn from
// its creation until its removal begins, and no other cluster gets a turn meanwhile. Brackets mark the turns:
//
//	timed  [ create ── faults ── ] remove
//	other   ... wait ───────────── [ start ] ── idle ── [ remove ]
//
// The turns are tickets in a queue that all processes on the machine share (ticket.go). A cluster has its turn once
// few enough tickets are ahead of its own. In this queue, Entry.Exclusive marks a timed cluster.

const (
	turnPollInterval = 100 * time.Millisecond
	// maxTurn is how long a turn can block other clusters. The limit is needed because the turn's cluster may hang, or
	// its process may be suspended.
	maxTurn = time.Minute
)

type turnsKey struct{}

// turns is one cluster's state in the queue of turns. It is stored in the cluster's context.
type turns struct {
	dir   string
	entry Entry
	held  *Ticket // nil between turns
}

// TakeFirstTurn waits for the turn in which a cluster is created, and calls queued with the reason while it waits.
// timed says that the cluster measures a failover. Pass the returned context to [TakeTurn], [EndTurn] and
// [TakeLastTurn], and call end when the cluster is gone.
//
// Turns only make measurements more accurate, so the cluster runs without them if dir is unusable.
func TakeFirstTurn(ctx context.Context, dir, name string, timed bool, queued func(why string)) (
	_ context.Context, end func()) {
	t := &turns{dir: filepath.Join(dir, "turns"), entry: Entry{Name: name, Exclusive: timed}}
	if setting, _ := ReadSetting(); setting.Off || os.MkdirAll(t.dir, 0o700) != nil {
		return ctx, func() {}
	}
	t.take(ctx, queued)
	return context.WithValue(ctx, turnsKey{}, t), t.end
}

// TakeTurn waits until the cluster may start a busy phase. It does nothing if the cluster holds a turn already, or if
// ctx does not come from [TakeFirstTurn].
func TakeTurn(ctx context.Context) {
	if t, ok := ctx.Value(turnsKey{}).(*turns); ok && t.held == nil {
		t.take(ctx, func(string) {})
	}
}

// EndTurn ends a busy phase. A timed cluster keeps its turn until [TakeLastTurn].
func EndTurn(ctx context.Context) {
	if t, ok := ctx.Value(turnsKey{}).(*turns); ok && !t.entry.Exclusive {
		t.end()
	}
}

// TakeLastTurn waits until the cluster may be removed and its evidence checked. A timed cluster has finished measuring
// by then, so it releases its turn instead, and is removed while the next cluster is created.
func TakeLastTurn(ctx context.Context) {
	if t, ok := ctx.Value(turnsKey{}).(*turns); ok && t.entry.Exclusive {
		t.end()
		return
	}
	TakeTurn(ctx)
}

// take joins the queue and waits for a turn. After a timeout or an error, the cluster proceeds anyway.
func (t *turns) take(ctx context.Context, queued func(why string)) {
	// A ticket whose process was suspended while waiting never becomes overdue, so the wait needs its own limit.
	ctx, cancel := context.WithTimeout(ctx, 3*maxTurn)
	defer cancel()
	ticket, err := Join(ctx, t.dir, t.entry)
	if err != nil {
		return
	}
	t.held = ticket
	await.Until(ctx, turnPollInterval, func() bool {
		ahead, _ := ticket.EntriesAhead()
		why := t.waitReason(slices.DeleteFunc(ahead, Entry.overdue))
		if why != "" {
			queued(why)
		}
		return why == ""
	})
	_ = ticket.Admit()
}

// waitReason returns why the cluster must wait for the tickets ahead of it, or "" if it need not wait.
func (t *turns) waitReason(ahead []Entry) string {
	timed := slices.IndexFunc(ahead, func(e Entry) bool { return e.Exclusive })
	allTurnsTaken := len(ahead) >= max(2, runtime.NumCPU())
	switch {
	case timed >= 0:
		return ahead[timed].String() + " is measuring a failover"
	case allTurnsTaken, len(ahead) > 0 && t.entry.Exclusive:
		return ahead[0].String() + " is starting or removing nodes"
	}
	return ""
}

func (t *turns) end() {
	if t.held != nil {
		t.held.Leave()
		t.held = nil
	}
}

// overdue reports whether the ticket has held its turn for longer than maxTurn.
func (e Entry) overdue() bool { return !e.AdmittedAt.IsZero() && time.Since(e.AdmittedAt) > maxTurn }
