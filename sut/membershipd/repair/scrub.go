package repair

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/membershipd/health"
	"github.com/unibus/unibus/sut/store"
)

// This file implements the scrub, which verifies the store in the background while the server runs. It finds damage in
// blocks that nobody reads, while other replicas are still likely to have the data.
//
// A pass reads every block of every stream and Raft log, in a fixed order and at a limited rate. Its position is saved
// at a clean stop, so that a node that restarts often still completes its passes. The scrub repairs nothing: when it
// finds damage, the node waits for its turn to restart (turn.go), and the start repairs the store.
//
// A block is one message file. After a clean stop, the start skips unchanged blocks and "holds" them with a file
// lease, so that the server cannot open them unverified (faststart.go). The scrub releases each block that it finds
// healthy.

const (
	// The server writes while the scrub reads, so a healthy block can appear damaged for a moment. Damage counts only
	// if this many consecutive reads find the same kind of damage at the same offset.
	readsToConfirm = 3
	rereadInterval = 500 * time.Millisecond

	minBlockCost   = 16 << 10    // bytes charged for a smaller block, so that the rate also limits files per second
	passRetryDelay = time.Minute // after a failed pass
)

// position identifies a block, and orders the blocks of a pass. The zero value sorts before every block.
type position struct {
	Target string `json:"target"` // names the stream or Raft log
	Block  uint32 `json:"block"`
}

func (p position) compare(q position) int {
	return cmp.Or(cmp.Compare(p.Target, q.Target), cmp.Compare(p.Block, q.Block))
}

// A plannedBlock is one block in the plan of a pass.
type plannedBlock struct {
	position

	replica *storedReplica // the block's stream or Raft log
	size    int64
	last    bool // whether this is the stream's last block
}

// Scrub verifies the running server's store in repeated passes. It returns true when it finds damage, and false when
// ctx ends or if the scrub is disabled.
func (g *Guard) Scrub(ctx context.Context) bool {
	if g.Status().Scrub.Rate == 0 {
		return false
	}
	untilDue := time.Until(g.Status().Scrub.LastPass.Add(g.cfg.ScrubInterval))
	pause := min(g.cfg.ScrubInterval, untilDue)   // LastPass is in the future if the clock was set back
	if g.held.Bytes() > 0 || g.passInProgress() { // there is unfinished work
		pause = 0
	}
	for await.Sleep(ctx, pause) {
		resumed := g.passInProgress()
		switch err := g.scrubPass(ctx); {
		case errors.Is(err, ErrDamaged):
			return true
		case ctx.Err() != nil:
			return false
		case err != nil:
			g.log.Warn("the scrub pass failed and will be retried", "error", err)
			pause = passRetryDelay
		case resumed && g.held.Bytes() > 0:
			// The resumed pass skipped the blocks before its saved position, and some blocks are still held.
			pause = 0
		default:
			pause = g.cfg.ScrubInterval
		}
	}
	return false
}

// passInProgress reports whether a pass has begun and not finished, possibly before a restart. g.scrubPosition is the
// last block that the current pass has verified.
func (g *Guard) passInProgress() bool { return *g.scrubPosition.Load() != position{} }

// scrubPass verifies the blocks after the current position. It returns ErrDamaged at the first damaged block.
func (g *Guard) scrubPass(ctx context.Context) error {
	plan, err := g.planScrubPass()
	if err != nil {
		return err
	}
	var total int64
	for _, v := range plan {
		total += v.size
	}
	g.updateStatus(func(s *health.Store) { s.Scrub.Running, s.Scrub.DoneBytes, s.Scrub.TotalBytes = true, 0, total })
	defer g.updateStatus(func(s *health.Store) { s.Scrub.Running = false })
	for _, v := range plan {
		if v.compare(*g.scrubPosition.Load()) > 0 {
			// ScrubRate is in bytes per second.
			pause := time.Duration(max(v.size, minBlockCost)) * time.Second / time.Duration(g.cfg.ScrubRate)
			if err := g.scrubBlock(ctx, v, pause); err != nil {
				return err
			}
			g.scrubPosition.Store(&v.position)
		}
		g.updateStatus(func(s *health.Store) { s.Scrub.DoneBytes += v.size })
	}
	g.endPass()
	g.log.Info("the scrub found no damage", "blocks", len(plan), "bytes", total)
	return nil
}

// endPass records that all blocks were verified, by the scrub or by an audit.
func (g *Guard) endPass() {
	g.scrubPosition.Store(&position{})
	g.updateStatus(func(s *health.Store) { s.Scrub.LastPass = g.now().UTC() })
}

// planScrubPass lists the blocks of all streams and Raft logs, in order.
func (g *Guard) planScrubPass() (plan []plannedBlock, err error) {
	logs, errLogs := g.logs()
	streams, err := g.streams()
	if err := errors.Join(err, errLogs); err != nil {
		return nil, fmt.Errorf("list the store: %w", err)
	}
	for i, s := range slices.Concat(logs, streams) {
		blocks, err := g.planBlocks(&storedReplica{Stream: s, isLog: i < len(logs)})
		if err != nil {
			return nil, err
		}
		plan = append(plan, blocks...)
	}
	slices.SortFunc(plan, func(a, b plannedBlock) int { return a.compare(b.position) })
	return plan, nil
}

// planBlocks lists the blocks of one stream or Raft log, in order.
func (g *Guard) planBlocks(replica *storedReplica) (plan []plannedBlock, _ error) {
	numbers, err := g.blocksOf(replica.Stream)
	for i, n := range numbers {
		plan = append(plan, plannedBlock{
			position: position{Target: replica.target(), Block: n},
			replica:  replica,
			size:     sizeOf(replica.Block(n).Path),
			last:     i == len(numbers)-1,
		})
	}
	return plan, err
}

// blocksOf returns the block numbers of s. For an open stream it asks the server, which also knows of blocks whose
// files are missing, and reports any messages that the server has dropped. Otherwise it lists the directory.
func (g *Guard) blocksOf(s store.Stream) ([]uint32, error) {
	serverView := g.serverBlocks(s)
	if serverView == nil {
		return s.BlockNumbers()
	}
	return serverView.Between(0, math.MaxUint64), g.reportDropped(s, serverView)
}

// scrubBlock sleeps for pause, and then verifies one block. It releases a healthy block if it is held, and returns
// ErrDamaged for a damaged block.
func (g *Guard) scrubBlock(ctx context.Context, v plannedBlock, pause time.Duration) error {
	var previous store.Damage // what the previous read found
	for sameResults := 0; await.Sleep(ctx, pause); pause = max(pause, rereadInterval) {
		block, found, err := g.verifyFromDisk(v)
		if err != nil {
			return err
		}
		g.updateStatus(func(s *health.Store) { s.Scrub.ReadBytes += v.size })
		if found == nil {
			g.held.Release(block.Path)
			return nil
		}
		if found.Kind != previous.Kind || found.Offset != previous.Offset {
			previous, sameResults = *found, 0
		}
		sameResults++
		if sameResults == readsToConfirm {
			// Keep the server from opening the damaged block until the restart. The last block cannot be leased,
			// because the server keeps it open.
			if !v.replica.isLog && !v.last {
				_ = g.leaseBlock(v.replica.Stream, block) // fails if the server has the file open; watch.go guards it then
			}
			g.reportDamage(describeDamage(v.replica.Stream, v.replica.isLog, *found))
			return ErrDamaged
		}
	}
	return ctx.Err()
}

// verifyFromDisk verifies a block once. It evicts the block from the page cache before, so that the disk itself is
// checked, and afterwards, so that the scrub does not displace cached data.
func (g *Guard) verifyFromDisk(v plannedBlock) (store.Block, *store.Damage, error) {
	block := v.replica.Block(v.Block)
	block.Last = v.last
	serverView := g.serverBlocks(v.replica.Stream)
	// The file is opened only to evict it, so a failure is ignored here.
	if f, err := g.open(block.Path); err == nil {
		defer f.Close() //nolint:errcheck // opened for reading
		defer evict(f)
		evict(f)
	}
	found, err := verifyInUse(v.replica.Stream, &block, serverView)
	return block, found, err
}
