package queue

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/unibus/unibus/sut/await"
)

// A Turn is a short phase of a running cluster. Clusters take turns so that the figure of a timed fault
// measures its cluster, and not the start of another one.
type Turn int

// The turns. Steady traffic and idle holds need none, and go on beside both.
const (
	// Busy takes much processor time: containers are made or removed, daemons start, or evidence is
	// judged. Several clusters may be busy at once.
	Busy Turn = iota
	// Timed is a fault whose failover is measured. No other cluster has a turn meanwhile.
	Timed
)

const (
	turnPoll = 50 * time.Millisecond
	// longestTurn is how long others respect a turn. Its cluster may hang, or its process be suspended.
	longestTurn = 20 * time.Second
)

type turnsKey struct{}

type turns struct {
	dir, name string
	held      *Ticket // nil between turns
}

// WithTurns lets the cluster that runs under the context take turns with the others of a queue's folder.
// The caller calls [EndTurn] when the cluster is gone.
func WithTurns(ctx context.Context, dir, name string) context.Context {
	if setting, _ := ReadSetting(); setting.Off {
		return ctx
	}
	return context.WithValue(ctx, turnsKey{}, &turns{dir: filepath.Join(dir, "turns"), name: name})
}

// TakeTurn ends the cluster's turn, and waits for the next. It does nothing without [WithTurns]. Turns only
// make figures more exact, so the cluster goes on without one if the folder cannot be used.
func TakeTurn(ctx context.Context, turn Turn) {
	EndTurn(ctx)
	t, ok := ctx.Value(turnsKey{}).(*turns)
	if !ok || os.MkdirAll(t.dir, 0o700) != nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, longestTurn)
	defer cancel()
	ticket, err := Join(ctx, t.dir, Entry{Name: t.name, Alone: turn == Timed})
	if err != nil {
		return
	}
	t.held = ticket
	await.Until(ctx, turnPoll, func() bool {
		ahead, _ := ticket.Ahead()
		return !slices.ContainsFunc(ahead, func(e Entry) bool { return (e.Alone || turn == Timed) && !e.overdue() })
	})
	_ = ticket.Admit()
}

func (e Entry) overdue() bool { return !e.Admitted.IsZero() && time.Since(e.Admitted) > longestTurn }

// EndTurn ends the cluster's turn, if it has one.
func EndTurn(ctx context.Context) {
	if t, ok := ctx.Value(turnsKey{}).(*turns); ok && t.held != nil {
		t.held.Leave()
		t.held = nil
	}
}
