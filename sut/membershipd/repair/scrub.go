package repair

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/unibus/unibus/sut/await"
	"github.com/unibus/unibus/sut/membershipd/health"
	"github.com/unibus/unibus/sut/store"
)

const (
	// The server writes while the scrub reads. So damage counts only if it stays in its place.
	looks     = 3
	lookAgain = 500 * time.Millisecond

	leastCost = 16 << 10    // of a block, in bytes: the rate limits the number of small files, too
	passAgain = time.Minute // after a pass that failed
)

// position is a block in the order of a pass. The zero value is before the first one.
type position struct {
	Target string `json:"target"`
	Block  uint32 `json:"block"`
}

func (p position) compare(q position) int {
	return cmp.Or(cmp.Compare(p.Target, q.Target), cmp.Compare(p.Block, q.Block))
}

// A visit is a block that a pass verifies.
type visit struct {
	position

	of   *damage // the stream or Raft log, damaged or not
	size int64
	last bool
}

// Scrub verifies the store of a running server again and again. It returns true when it has found
// damage, and false when ctx has ended or the scrub is off.
func (g *Guard) Scrub(ctx context.Context) bool {
	if g.Status().Scrub.Rate == 0 {
		return false
	}
	pause := min(g.cfg.ScrubInterval, time.Until(g.Status().Scrub.LastPass.Add(g.cfg.ScrubInterval)))
	if g.held.Bytes() > 0 || g.midway() {
		pause = 0
	}
	for await.Sleep(ctx, pause) {
		resumed := g.midway()
		switch err := g.pass(ctx); {
		case errors.Is(err, ErrDamaged):
			return true
		case ctx.Err() != nil:
			return false
		case err != nil:
			g.log.Warn("the scrub cannot go on, and tries again later", "error", err)
			pause = passAgain
		case resumed && g.held.Bytes() > 0:
			pause = 0
		default:
			pause = g.cfg.ScrubInterval
		}
	}
	return false
}

func (g *Guard) midway() bool { return *g.scrubbed.Load() != position{} }

// pass verifies the blocks after the last position.
func (g *Guard) pass(ctx context.Context) error {
	visits, err := g.plan()
	if err != nil {
		return err
	}
	var total int64
	for _, v := range visits {
		total += v.size
	}
	g.updateStatus(func(s *health.Store) { s.Scrub.Running, s.Scrub.DoneBytes, s.Scrub.TotalBytes = true, 0, total })
	defer g.updateStatus(func(s *health.Store) { s.Scrub.Running = false })
	for _, v := range visits {
		if v.compare(*g.scrubbed.Load()) > 0 {
			if err := g.scrubBlock(ctx, v); err != nil {
				return err
			}
			g.scrubbed.Store(&v.position)
		}
		g.updateStatus(func(s *health.Store) { s.Scrub.DoneBytes += v.size })
	}
	g.endPass()
	g.log.Info("the scrub found no damage", "blocks", len(visits), "bytes", total)
	return nil
}

// endPass records that all blocks were verified, by the scrub or by an audit.
func (g *Guard) endPass() {
	g.scrubbed.Store(&position{})
	g.updateStatus(func(s *health.Store) { s.Scrub.LastPass = g.now().UTC() })
}

// plan lists the blocks of all streams and Raft logs, in order.
func (g *Guard) plan() (visits []visit, err error) {
	logs, errLogs := g.logs()
	streams, err := g.streams()
	if err := errors.Join(err, errLogs); err != nil {
		return nil, fmt.Errorf("list the store: %w", err)
	}
	for i, s := range slices.Concat(logs, streams) {
		of := &damage{Stream: s, log: i < len(logs)}
		numbers, err := g.blocksOf(s)
		if err != nil {
			return nil, err
		}
		for i, n := range numbers {
			visits = append(visits, visit{position{of.target(), n}, of, sizeOf(s.Block(n).Path), i == len(numbers)-1})
		}
	}
	slices.SortFunc(visits, func(a, b visit) int { return a.compare(b.position) })
	return visits, nil
}

// blocksOf asks the server about a stream, and the directory about a Raft log.
func (g *Guard) blocksOf(s store.Stream) ([]uint32, error) {
	used := g.inUse(s)
	if used == nil {
		return s.BlockNumbers()
	}
	return used.Between(0, math.MaxUint64), g.reportDropped(s, used)
}

// scrubBlock waits for the rate, and verifies one block. It returns ErrDamaged for damage.
func (g *Guard) scrubBlock(ctx context.Context, v visit) error {
	pause := time.Duration(max(v.size, leastCost)) * time.Second / time.Duration(g.cfg.ScrubRate)
	var before store.Damage
	for same := 0; await.Sleep(ctx, pause); pause = max(pause, lookAgain) {
		b, found, err := g.look(v)
		if err != nil {
			return err
		}
		g.updateStatus(func(s *health.Store) { s.Scrub.ReadBytes += v.size })
		if found == nil {
			g.held.Release(b.Path)
			return nil
		}
		if found.Kind != before.Kind || found.Offset != before.Offset {
			before, same = *found, 0
		}
		if same++; same == looks {
			if !v.of.log && !v.last { // the server keeps the last one open
				_ = g.hold(v.of.Stream, b) // fails if the block has a gate
			}
			g.report(describe(v.of.Stream, v.of.log, *found))
			return ErrDamaged
		}
	}
	return ctx.Err()
}

// look reads a block from the disk, and leaves it out of the page cache.
func (g *Guard) look(v visit) (store.Block, *store.Damage, error) {
	b := v.of.Block(v.Block)
	b.Last = v.last
	used := g.inUse(v.of.Stream)
	if f, err := g.open(b.Path); err == nil {
		defer f.Close() //nolint:errcheck // opened for reading
		defer evict(f)
		evict(f)
	}
	found, err := verifyInUse(v.of.Stream, &b, used)
	return b, found, err
}
