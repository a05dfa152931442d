package queue

import (
	"context"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"time"

	"github.com/unibus/unibus/sut/await"
)

// Most of a cluster's processor time goes into short busy phases: containers are made or removed, daemons
// start, evidence is judged. Admitted clusters take turns for these, one for each core. Steady traffic and
// idle holds need no turn.
//
// A timed cluster measures a failover. It has one turn from its creation to its removal, and no other
// cluster has one meanwhile.
//
//	timed  [ create ── faults ── ] remove
//	other   ... hold ───────────── [ start ] ── hold ── [ remove ]

const (
	turnPoll = 100 * time.Millisecond
	// longestTurn is how long others respect a turn. Its cluster may hang, or its process be suspended.
	longestTurn = time.Minute
)

type turnsKey struct{}

type turns struct {
	dir   string
	entry Entry
	held  *Ticket // nil between turns
}

// FirstTurn waits for the turn in which a cluster is created. It calls queued while it waits. Under the
// returned context the cluster can take further turns, until end is called.
//
// Turns only make figures more exact, so the cluster goes on without them if the folder cannot be used.
func FirstTurn(ctx context.Context, dir, name string, timed bool, queued func(why string)) (
	_ context.Context, end func()) {
	t := &turns{dir: filepath.Join(dir, "turns"), entry: Entry{Name: name, Alone: timed}}
	if setting, _ := ReadSetting(); setting.Off || os.MkdirAll(t.dir, 0o700) != nil {
		return ctx, func() {}
	}
	t.take(ctx, queued)
	return context.WithValue(ctx, turnsKey{}, t), t.end
}

// TakeTurn waits until the cluster may be busy. It does nothing without [FirstTurn].
func TakeTurn(ctx context.Context) {
	if t, ok := ctx.Value(turnsKey{}).(*turns); ok && t.held == nil {
		t.take(ctx, func(string) {})
	}
}

// EndTurn ends a busy phase.
func EndTurn(ctx context.Context) {
	if t, ok := ctx.Value(turnsKey{}).(*turns); ok && !t.entry.Alone {
		t.end()
	}
}

// LastTurn waits until the cluster may be removed and judged. A timed cluster does that while the next one
// is created, so its turn ends here.
func LastTurn(ctx context.Context) {
	if t, ok := ctx.Value(turnsKey{}).(*turns); ok && t.entry.Alone {
		t.end()
		return
	}
	TakeTurn(ctx)
}

func (t *turns) take(ctx context.Context, queued func(why string)) {
	ctx, cancel := context.WithTimeout(ctx, 3*longestTurn) // a process can also be suspended while it waits
	defer cancel()
	ticket, err := Join(ctx, t.dir, t.entry)
	if err != nil {
		return
	}
	t.held = ticket
	await.Until(ctx, turnPoll, func() bool {
		ahead, _ := ticket.Ahead()
		why := t.obstacle(slices.DeleteFunc(ahead, Entry.overdue))
		if why != "" {
			queued(why)
		}
		return why == ""
	})
	_ = ticket.Admit()
}

func (t *turns) obstacle(ahead []Entry) string {
	switch timed := slices.IndexFunc(ahead, func(e Entry) bool { return e.Alone }); {
	case timed >= 0:
		return ahead[timed].String() + " times a failover"
	case len(ahead) >= max(2, runtime.NumCPU()), len(ahead) > 0 && t.entry.Alone:
		return ahead[0].String() + " starts or removes nodes"
	}
	return ""
}

func (t *turns) end() {
	if t.held != nil {
		t.held.Leave()
		t.held = nil
	}
}

func (e Entry) overdue() bool { return !e.Admitted.IsZero() && time.Since(e.Admitted) > longestTurn }
