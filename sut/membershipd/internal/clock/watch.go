package clock

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/base/durable"
	"github.com/unibus/unibus/sut/membershipd/internal/tick"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
)

const (
	compareInterval = 5 * time.Second        // between two questions of a running node
	jumpInterval    = 125 * time.Millisecond // between two checks whether the clock jumped
	confirmAfter    = time.Second            // after which an outvoted node asks again before it stops
	keepFor         = 4 * compareInterval    // age at which an answer is no longer reported
	answersWithin   = 800 * time.Millisecond // of a question, unless all have come before
	slowAnswer      = 2 * answersWithin      // a question that took longer says nothing: this process was suspended

	// in the data directory, from the moment a clock goes wrong until the streams with an age are
	// resynced
	noteFile   = "clock-wrong.json"
	noteWithin = 2 * time.Second // the disk may hang, and the node must stop
)

// ErrWrong stops a daemon whose clock a quorum of other nodes contradicts. The next start waits
// until the clock is right.
var ErrWrong = errors.New("the clock is wrong")

// Monitor compares this node's clock with those of the other nodes. With a wrong clock a running
// server deletes messages from its replicas too early, and reports nothing.
type Monitor struct {
	name  string
	dir   string       // data directory
	fatal <-chan error // ends WaitUntilRight
	size  func() int   // of the cluster
	leave bool         // stop the node when it is outvoted
	log   *slog.Logger
	now   func() time.Time // the clock to compare
	ask   func() []offset  // asks all other nodes once
	note  func(why string) // for the next start

	unconfirmed *unconfirmed
	horizon     *unconfirmed // the same for the clocks of all nodes; it ends only when its time has come

	doubt   doubt
	doubted tick.Signal // wakes HoldExpiry

	mu    sync.Mutex
	at    time.Time
	heard []offset
}

// Config describes the node to a Monitor.
type Config struct {
	Name        string
	DataDir     string
	OnClock     string
	ClusterSize func() int
	Now         func() time.Time
	Fatal       <-chan error // ends WaitUntilRight
}

// New returns a Monitor for this node.
func New(c Config, log *slog.Logger) *Monitor {
	return &Monitor{name: c.Name, dir: c.DataDir, size: c.ClusterSize, leave: c.OnClock != Ignore, log: log, now: c.Now,
		fatal: c.Fatal, unconfirmed: loadUnconfirmed(filepath.Join(c.DataDir, unconfirmedFile), log),
		horizon: loadUnconfirmed(filepath.Join(c.DataDir, horizonFile), log), doubted: tick.NewSignal()}
}

// leaves reports whether a wrong clock keeps this node out of the cluster.
func (c *Monitor) leaves(ctx context.Context) bool {
	return c.leave && workaround.FromContext(ctx).On(workaround.ClockAge)
}

// Watch compares until ctx ends or the others outvote this node. In that case it writes a note for
// the next start and returns an error.
func (c *Monitor) Watch(ctx context.Context, nc *nats.Conn) error {
	c.ask, c.note = func() []offset { return c.askOthers(ctx, nc) }, c.noteInTime
	due := make(chan struct{}, 1)
	go c.metronome(ctx, due)
	err := c.follow(ctx, due)
	if err != nil {
		c.note(err.Error())
		c.unconfirmed.clear() // or a node whose resync fails would stop again and again
	}
	return err
}

// noteInTime writes the note for the next start, and gives up if the disk hangs.
func (c *Monitor) noteInTime(why string) {
	if _, inTime := await.AtMost(noteWithin, func() {
		if err := c.WriteNote(why); err != nil {
			c.log.Error("cannot write the note for the next start: messages that this node deleted may stay missing "+
				"here", "why", err)
		}
	}); !inTime {
		c.log.Error("cannot write the note for the next start in time: messages that this node deleted may stay " +
			"missing here")
	}
}

// metronome signals due every compareInterval, and at once when the clock jumps against monotonic
// time. It records a jump ahead: the clock may be right again before the others answer.
func (c *Monitor) metronome(ctx context.Context, due chan<- struct{}) {
	began := time.Now()
	ahead := func() time.Duration { return c.now().Round(0).Sub(began.Round(0)) - time.Since(began) }
	was, asked := ahead(), began
	for tick.Wait(ctx, jumpInterval) {
		is := ahead()
		if (is-was).Abs() <= Tolerance && time.Since(asked) < compareInterval {
			continue
		}
		if is > was+Tolerance {
			c.doubt.jumped()
			c.doubted.Send()
			c.unconfirmed.add(c.now())
			c.horizon.add(c.now())
		}
		c.sawTime(c.now().Add(was - is)) // before a jump back
		was, asked = is, time.Now()
		select {
		case due <- struct{}{}:
		default:
		}
	}
}

// follow asks the others whenever due fires. It logs when the clock goes wrong and when it is right
// again. It returns an error when the node must stop: while the others outvote it, or when its clock
// was ahead and is right again. By then, streams with an age may have deleted messages. The node may be
// stopped or killed before that, so the note is written as soon as its clock is ahead.
func (c *Monitor) follow(ctx context.Context, due <-chan struct{}) error {
	wrong, ahead := false, false
	var again <-chan time.Time // set while an outvoted node is about to ask again
	for {
		asked, compared := c.now(), c.doubt.begin()
		offsets := c.compare()
		compared(offsets)
		c.doubted.Send()
		same, why := judge(offsets)
		c.unconfirmed.compared(asked, same)
		back := c.unconfirmed.after(c.now())
		if !ahead && (back || !same && aheadOfAny(offsets)) {
			ahead = true
			if c.leaves(ctx) {
				c.note("it was ahead of the others")
			}
		}
		switch {
		case why != "" && !wrong:
			wrong = true
			c.log.Error("clocks differ: streams with an age delete messages too early or too late", "why", why)
		case same && ahead && c.leaves(ctx):
			return stopNode(ctx, "it was ahead of the others until now")
		case same && wrong:
			wrong = false
			c.log.Info("this node's clock agrees with the others again")
		}
		switch why := outvoted(offsets, c.size()); {
		case why == "" || !c.leaves(ctx):
			again = nil
		case again != nil || ahead: // as a leader it would send snapshots without the messages that it has deleted
			return stopNode(ctx, why)
		default:
			again = time.After(confirmAfter)
		}
		select {
		case <-ctx.Done():
			return nil
		case <-again:
		case <-due:
		}
	}
}

func stopNode(ctx context.Context, why string) error {
	workaround.FromContext(ctx).Count(workaround.ClockAge)
	return fmt.Errorf("%w: %s", ErrWrong, why)
}

// compare asks once. It drops the answers if this process was suspended meanwhile.
func (c *Monitor) compare() []offset {
	began := time.Now()
	offsets := c.ask()
	if time.Since(began) > slowAnswer {
		return nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.at, c.heard = time.Now(), offsets
	return offsets
}

// outvoted returns why a running node must stop, or "". A quorum of other nodes must be ready,
// differ from this node, and agree with each other. Fewer nodes cannot decide who is right, or
// would have no quorum without this one.
func outvoted(offsets []offset, size int) string {
	var apart []offset
	for _, o := range offsets {
		if o.ready && o.by.Abs() > Tolerance {
			apart = append(apart, o)
		}
	}
	if len(apart) < size/2+1 || spread(apart) > Tolerance {
		return ""
	}
	return describe(apart)
}

// Ahead returns how many seconds this node's clock is ahead of another one's, or nil without a
// recent answer.
func (c *Monitor) Ahead(node string) *float64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	if time.Since(c.at) > keepFor {
		return nil
	}
	for _, o := range c.heard {
		if o.node == node {
			s := o.by.Seconds()
			return &s
		}
	}
	return nil
}

func (c *Monitor) notePath() string { return filepath.Join(c.dir, noteFile) }

// WriteNote tells the next start that this node ran with a wrong clock.
func (c *Monitor) WriteNote(why string) error {
	body, err := json.Marshal(struct {
		Why string `json:"why"`
	}{why})
	if err != nil {
		return err
	}
	f, err := os.OpenFile(c.notePath(), os.O_WRONLY|os.O_CREATE|os.O_TRUNC, durable.FileMode)
	if err != nil {
		return err
	}
	_, err = f.Write(append(body, '\n'))
	return errors.Join(err, f.Sync(), f.Close(), durable.SyncDir(c.dir))
}

// WasWrong reports whether this node ran with a wrong clock and has not resynced since.
func (c *Monitor) WasWrong() (bool, error) {
	switch _, err := os.Stat(c.notePath()); {
	case err == nil:
		return true, nil
	case errors.Is(err, fs.ErrNotExist):
		return c.unconfirmed.after(c.now()), nil
	default:
		return false, fmt.Errorf("read the note about this node's clock: %w", err)
	}
}

// ClearNote removes the note after a resync.
func (c *Monitor) ClearNote() error {
	c.unconfirmed.clear()
	if err := os.Remove(c.notePath()); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("remove the note about this node's clock: %w", err)
	}
	return durable.SyncDir(c.dir)
}
