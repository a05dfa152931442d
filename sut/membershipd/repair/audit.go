package repair

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"sync"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/health"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
	"github.com/unibus/unibus/sut/store"
)

const jetstreamDir = "jetstream"

// storedReplica is the files of a stream or Raft log, with any damage that was found in them.
type storedReplica struct {
	store.Stream

	isLog bool
	found store.Audited
	// removed means that the server itself may have removed the missing messages, or has never got them.
	removed    bool
	why        string      // "" for what the audit found
	quarantine *quarantine // what the repair replaced; nil before it
	// foundEmptyAt is when the audit found the stream intact, but empty and behind its Raft snapshot. See empty.go.
	foundEmptyAt time.Time
}

func (d *storedReplica) String() string {
	if d.why != "" {
		return d.name() + ": " + d.why
	}
	first := d.found.Damaged[0]
	why := fmt.Sprintf("%s: block %d at offset %d: %s", d.name(), first.Block, first.Offset, first.Why)
	switch {
	case first.Kind == store.Metadata:
		why = d.name() + ": " + first.Why
	case d.found.TornWrite():
		why += fmt.Sprintf(", as after a power failure in the last write of %d bytes", first.Length)
	}
	if more := len(d.found.Damaged) - 1; more > 0 {
		why += fmt.Sprintf(", and %d more", more)
	}
	return why
}

func (d *storedReplica) name() string {
	if d.isLog {
		return "Raft log " + d.Name
	}
	return "stream " + d.Target()
}

// target is how others find it.
func (d *storedReplica) target() string {
	if d.isLog {
		return d.Name
	}
	return d.Target()
}

// audit reads the store, Raft logs first: they heal streams. It returns what is damaged. After a clean
// stop it postpones what it can, unless it finds damage.
func (g *Guard) audit(ctx context.Context) ([]*storedReplica, error) {
	stopped, err := g.takeCleanStop()
	if err != nil {
		return nil, err
	}
	if _, err := os.Stat(filepath.Join(g.cfg.DataDir, jetstreamDir)); errors.Is(err, fs.ErrNotExist) {
		g.endPass()
		return nil, nil // the store is new
	}
	logs, err := g.logs()
	if err != nil {
		return nil, fmt.Errorf("list the Raft logs: %w", err)
	}
	found, err := g.streams()
	if err != nil {
		return nil, fmt.Errorf("list the streams: %w", err)
	}
	for _, s := range slices.Concat(logs, found) {
		if errors.Is(s.Err, store.ErrEncrypted) { // a wrong key is no damage
			return nil, fmt.Errorf("%s: %w", s.Target(), s.Err)
		}
	}
	logOf := byOwner(logs)
	for i, s := range found {
		if s.Config.Replicas == 1 && len(logOf[s.Target()]) > 0 { // it moves or shrinks, and is still replicated
			found[i].Config.Replicas = server.StreamMaxReplicas
		}
	}
	g.SetReason("the store is being audited")
	defer g.SetReason("")
	if g.cfg.Keys.MustConvert(g.cfg.DataDir) { // that opens every block
		stopped = time.Time{}
	}
	began := time.Now()
	all := g.auditAll(ctx, logs, found, stopped)
	if g.held.Bytes() > 0 && slices.ContainsFunc(all, func(d *storedReplica) bool { return len(d.found.Damaged) > 0 }) {
		g.held.ReleaseAll()
		all = g.auditAll(ctx, logs, found, time.Time{})
	}
	if ctx.Err() != nil {
		return nil, ctx.Err()
	}
	if g.held.Bytes() == 0 {
		g.endPass()
	}
	set := workaround.FromContext(ctx)
	size, took := int64(0), time.Since(began)
	for _, d := range all {
		size += d.found.Bytes
		if err := errors.Join(g.dropIndexAhead(set, d), g.resetTornConsumers(set, d.Stream)); err != nil {
			return nil, err
		}
		d.compareWithLog(ctx, logOf[d.Target()])
		g.auditedClean[d.Dir] = len(d.found.Damaged) == 0 && !d.found.FalseTombstones
	}
	if err := g.reviewKept(all); err != nil {
		return nil, err
	}
	all = slices.DeleteFunc(all, func(d *storedReplica) bool { return len(d.found.Damaged) == 0 })
	g.updateStatus(func(s *health.Store) { s.AuditedBytes, s.AuditSeconds = size, took.Seconds() })
	g.log.Info("the store was audited", "streams", len(found), "raft_logs", len(logs), "bytes", size, "took",
		took.Round(time.Millisecond), "postponed_bytes", g.held.Bytes(),
		"mib_per_second", int(float64(size)/(1<<20)/max(took.Seconds(), 1e-3)), "damaged", len(all))
	return all, nil
}

// byOwner returns the Raft logs of each stream. It can have two while it is scaled.
func byOwner(logs []store.Stream) map[string][]store.Stream {
	of := map[string][]store.Stream{}
	for _, l := range logs {
		owner := l.Owner()
		of[owner] = append(of[owner], l)
	}
	return of
}

func (g *Guard) auditAll(ctx context.Context, logs, found []store.Stream, stopped time.Time) []*storedReplica {
	defer g.showProgress(sizeOfAll(logs) + sizeOfAll(found))()
	var tasks sync.WaitGroup
	var all []*storedReplica
	next := make(chan *storedReplica)
	for range runtime.GOMAXPROCS(0) {
		tasks.Go(func() {
			for d := range next {
				g.auditOne(ctx, d, stopped)
			}
		})
	}
	for i, s := range slices.Concat(logs, found) {
		d := &storedReplica{Stream: s, isLog: i < len(logs)}
		all = append(all, d)
		next <- d
	}
	close(next)
	tasks.Wait()
	return all
}

func (g *Guard) auditOne(ctx context.Context, d *storedReplica, stopped time.Time) {
	var err error
	if d.found, err = d.AuditExcept(ctx, g.auditSkipFunc(d, stopped)); err != nil && ctx.Err() == nil {
		d.found.Damaged = append(d.found.Damaged, store.Damage{Kind: store.Unreadable, Why: err.Error()})
	}
	if err == nil {
		d.CheckSyncedEnd(&d.found)
	}
}

// dropIndexAhead removes the index of a replica that has lost its end in a crash. A server that syncs
// always would take the missing messages for deleted, and never get them from the leader.
func (g *Guard) dropIndexAhead(set *workaround.Set, d *storedReplica) error {
	if !d.found.IndexAhead || d.Config.Replicas < 2 || len(d.found.Holes) > 0 || // a repair removes it last
		!set.CountIfOn(workaround.IndexAhead) {
		return nil
	}
	g.log.Warn("a stream ends before its index does: the server gets the rest again", "stream", d.Target(), "last",
		d.found.Last)
	return d.DropCaches()
}

// lacksOnlyBlocks reports whether whole blocks are missing, and nothing else is damaged.
func (d *storedReplica) lacksOnlyBlocks() bool {
	return len(d.found.Damaged) > 0 &&
		!slices.ContainsFunc(d.found.Damaged, func(x store.Damage) bool { return x.Kind != store.MissingBlock })
}

// compareWithLog explains missing blocks. nats-server removes a block as soon as it has no messages. It has
// not synced the writes that removed them by then, so a power failure can take these back.
//
// A stream that became empty may then have forgotten its last sequence, too. The replica waits for a leader
// to send the messages of its Raft snapshot. If all replicas do, none ever leads.
func (d *storedReplica) compareWithLog(ctx context.Context, logs []store.Stream) {
	if d.isLog || len(logs) != 1 || d.found.First > 0 && len(d.found.Holes) == 0 {
		return
	}
	snap, err := logs[0].Snapshot()
	state, errState := streamState(snap)
	if err != nil || errState != nil { // the audit of the log reports it
		return
	}
	d.removed = d.found.Emptied(state.LastSeq)
	if !d.removed && d.lacksOnlyBlocks() {
		end, _ := logs[0].End(ctx) // zero for a damaged log
		d.removed = end.Index > snap.Index
	}
	if len(d.found.Damaged) > 0 || state.Msgs == 0 || d.found.Last >= state.LastSeq {
		return
	}
	d.why = fmt.Sprintf("it is empty and ends at %d, its Raft snapshot at %d", d.found.Last, state.LastSeq)
	d.foundEmptyAt = time.Now()
	d.found.Damaged = []store.Damage{{Kind: store.MissingBlock, Why: d.why}}
	d.found.Holes = []store.Hole{{After: d.found.Last, First: 1, Last: math.MaxUint32}}
}
