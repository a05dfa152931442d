package repair

import (
	"context"
	"errors"
	"fmt"
	"math"
	"path/filepath"
	"slices"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/mutant"
	"github.com/unibus/unibus/sut/membershipd/internal/streams"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
	"github.com/unibus/unibus/sut/store"
)

// heal repairs one stream or Raft log. An error says what is still missing for it.
func (g *Guard) heal(ctx context.Context, peers *others, d *storedReplica) (err error) {
	if g.superseded[d.Dir] {
		return nil
	}
	if d.quarantine == nil {
		if d.quarantine, err = g.newQuarantine(d); err != nil {
			return err
		}
	}
	if d.isLog {
		err = g.healLog(ctx, peers, d)
	} else {
		err = g.healStream(ctx, peers, d)
	}
	if errors.Is(err, errCatchesUpLater) {
		return g.leaveEmpty(d)
	}
	if err != nil {
		return err
	}
	d.Stream, _ = g.find(d.target(), d.isLog) // with new metadata
	left, err := d.Audit(ctx)
	if err != nil {
		return err
	}
	if len(left.Damaged) > 0 { // the disk goes on failing
		d.found = left
		return errors.New("it does not verify after the repair")
	}
	if d.isLog && d.Name == streams.MetaGroup {
		if err := g.dropSuperseded(ctx, d.Stream); err != nil {
			return err
		}
	}
	if len(d.quarantine.Lost)+len(d.quarantine.Consumers) == 0 {
		return g.settle(d)
	}
	g.setHoles(d.target(), nil) // a loss does not count as a repair
	g.reportLoss(*d.quarantine)
	return g.saveQuarantine(d.quarantine)
}

// dropSuperseded moves the copies of streams out of the store that were deleted and created again while
// this node was away. The server then gets the new streams from their leaders.
func (g *Guard) dropSuperseded(ctx context.Context, meta store.Stream) error {
	set := workaround.FromContext(ctx)
	if !set.On(workaround.StreamSuperseded) {
		return nil
	}
	old, err := store.Superseded(ctx, g.cfg.DataDir, meta)
	if err != nil {
		return err
	}
	for _, s := range old {
		d := &storedReplica{Stream: s, isLog: s.Owner() != "", why: "its stream was deleted and created again"}
		if d.quarantine, err = g.newQuarantine(d); err != nil {
			return err
		}
		if err := s.MoveInto(g.aside(d)); err != nil {
			return err
		}
		set.CountIf(!d.isLog, workaround.StreamSuperseded)
		g.superseded[s.Dir] = true
		g.setHoles(d.target(), nil)
		g.log.Warn("an old replica was quarantined", "what", d.String(), "to", d.quarantine.dir)
	}
	return nil
}

func (g *Guard) aside(d *storedReplica) string { return filepath.Join(g.cfg.DataDir, d.quarantine.dir) }

func (g *Guard) healStream(ctx context.Context, peers *others, d *storedReplica) error {
	if corrupt := d.CorruptConsumers(); len(corrupt) > 0 {
		d.quarantine.Consumers = corrupt
		if err := g.saveQuarantine(d.quarantine); err != nil { // the loss must be known after a crash
			return err
		}
	}
	if err := d.DropUndecryptable(g.aside(d)); err != nil {
		return err
	}
	if err := d.DropCorruptStates(g.aside(d)); err != nil {
		return err
	}
	replicas := d.Config.Replicas
	if d.removed { // it may be a new replica, with the configuration from before the scaling
		replicas = 0
	}
	if d.Err != nil { // the metadata do not verify
		replicas = 0
		if err := g.healMetadata(ctx, d); err != nil {
			return err
		}
	}
	if len(d.found.Holes) == 0 && d.found.SyncedLast == 0 {
		return nil
	}
	logged, err := g.logBeginsAfter(ctx, d.Stream)
	if err != nil {
		return err
	}
	for len(d.found.Holes) > 0 {
		h := d.found.Holes[0]
		// The server replays what is behind the snapshot.
		if logged != nil && (h.Before == 0 || h.Before > *logged+1 || h.After >= *logged) {
			if err := d.Cut(ctx, h, g.aside(d)); err != nil {
				return err
			}
			d.quarantine.Cut = true
			h.Before, h.Last = max(*logged, h.After)+1, math.MaxUint32 // no later block is left
			d.found.Holes = []store.Hole{h}
		}
		if h.Before == 0 { // at least one message followed; the server fetches all that did if there are replicas
			h.Before = h.After + 1
			if replicas == 1 && !d.found.TornWrite() {
				h.Before++
			}
			h.Before = max(h.Before, d.found.SyncedLast+1)
		}
		e := evidence{logged: logged != nil && h.After >= *logged, replicas: replicas}
		if err := g.healHole(ctx, peers, d, h, e); err != nil {
			return err
		}
		// No node has more of the snapshot's last messages, so the server must not wait for them.
		if logged != nil && !e.logged && h.Before == *logged+1 {
			if err := d.Extend(ctx, *logged, g.aside(d)); err != nil {
				return err
			}
		}
		d.found.Holes = d.found.Holes[1:]
	}
	// Clients know the synced sequences, and a consumer that has passed them would skip new messages that reuse them.
	if d.found.SyncedLast > 0 {
		if err := d.Extend(ctx, d.found.SyncedLast, g.aside(d)); err != nil {
			return err
		}
	}
	return d.DropCaches()
}

// healMetadata keeps them if it can. Without them the server opens the stream late, and with all its limits.
func (g *Guard) healMetadata(ctx context.Context, d *storedReplica) error {
	set := workaround.FromContext(ctx)
	if meta, ok := g.find(streams.MetaGroup, true); ok && set.On(workaround.FixMetaChecksum) {
		if confirmed, err := d.ConfirmMetadata(ctx, meta); confirmed || err != nil {
			set.CountIf(confirmed, workaround.FixMetaChecksum)
			return err
		}
	}
	return d.DropMetadata(g.aside(d))
}

// logBeginsAfter returns the last message of a stream that its Raft log on this node does not bring back;
// nil if there is no such log.
func (g *Guard) logBeginsAfter(ctx context.Context, s store.Stream) (*uint64, error) {
	logs, err := g.logs()
	if err != nil {
		return nil, err
	}
	logs = slices.DeleteFunc(logs, func(l store.Stream) bool { return l.Owner() != s.Target() })
	if len(logs) != 1 {
		return nil, nil
	}
	switch found, err := logs[0].Audit(ctx); {
	case err != nil:
		return nil, err
	case len(found.Damaged) > 0:
		return nil, fmt.Errorf("its Raft log %s is damaged, too", logs[0].Name)
	}
	if linked, err := logs[0].Linked(ctx); !linked || err != nil {
		return nil, err
	}
	snap, err := logs[0].Snapshot()
	if err != nil {
		return nil, err
	}
	state, err := streamState(snap)
	return &state.LastSeq, err
}

// streamState is that of a stream when the snapshot of its Raft log was taken; zero without one.
func streamState(snap store.Snapshot) (server.StreamReplicatedState, error) {
	if snap.Name == "" {
		return server.StreamReplicatedState{}, nil
	}
	state, err := server.DecodeStreamState(snap.State())
	if err != nil {
		return server.StreamReplicatedState{}, fmt.Errorf("read the snapshot %s: %w", snap.Name, err)
	}
	return *state, nil
}

// healHole does what the table says about one hole of a stream.
func (g *Guard) healHole(ctx context.Context, peers *others, d *storedReplica, h store.Hole, e evidence) error {
	if mutant.Planted == mutant.RepairAlone {
		e.replicas = 1
	}
	if h.Before == h.After+1 && !e.logged { // no message stood there, but the record of a deletion
		return d.Fill(ctx, h, nil, g.aside(d))
	}
	if !e.logged && mutant.Planted != mutant.RepairAlone {
		var err error
		if e.others, err = peers.testimonies(ctx, d, h, e.replicas); err != nil {
			return err
		}
	}
	e.nodes, e.patient = g.expected(peers), g.cfg.Policy != PolicySalvage && !d.removed
	do, with := decide(e)
	g.log.Info("a hole in a stream", "stream", d.Target(), "after", h.After, "before", h.Before, "action",
		do, "with", with)
	switch do {
	case replay:
		return nil
	case wait:
		if d.mayStayEmpty(e) {
			return errCatchesUpLater
		}
		return e.missing()
	}
	if do == merge && !d.removed { // the loss must be known after a crash
		d.quarantine.Lost = append(d.quarantine.Lost, gap{h.After, h.Before})
		if e.suggestsDeletion(d.Config.Created) {
			d.quarantine.UnconfirmedCreatedAt = d.Config.Created
		}
		if err := g.saveQuarantine(d.quarantine); err != nil {
			return err
		}
	}
	if len(with) == 0 {
		return d.Fill(ctx, h, nil, g.aside(d))
	}
	for _, node := range with {
		if err := d.Fill(ctx, h, peers.source(node, d.target(), false, false), g.aside(d)); err != nil {
			return err
		}
	}
	if records, _, err := d.Count(ctx, h.After, h.Before); do == fetch || err != nil || records < h.Before-h.After-1 {
		return err
	}
	// the copies had all of it together
	d.quarantine.Lost = slices.DeleteFunc(d.quarantine.Lost, func(l gap) bool { return l.After == h.After })
	return g.saveQuarantine(d.quarantine)
}

// testimonies asks the others about a hole. It does so for a single replica, too: while a stream is
// scaled, each of its copies may say that it is the only one.
func (o *others) testimonies(ctx context.Context, d *storedReplica, h store.Hole,
	replicas int) (all []testimony, err error) {
	if o.size == 1 {
		return nil, nil
	}
	q, whole := question{Target: d.target(), After: h.After, Before: h.Before}, func(a answer) bool { return a.Whole }
	first := o.nc == nil
	if replicas == 1 {
		q.Created = d.Config.Created
	}
	ask := o.ask
	if !d.foundEmptyAt.IsZero() {
		ask = o.askPresent
	}
	said, err := ask(ctx, q, whole)
	if err == nil && replicas == 1 && first && !slices.ContainsFunc(said, whole) {
		said, err = o.ask(ctx, q, whole) // the routes may have been missing, and the node will not wait
	}
	for _, a := range said {
		all = append(all, a.testimony)
	}
	return all, err
}

// expected is how many nodes must have answered before messages count as lost.
func (g *Guard) expected(peers *others) int {
	if g.cfg.Policy == PolicySalvage {
		return 1
	}
	return peers.size
}

// missing says whom the node waits for.
func (e evidence) missing() error {
	if node := e.replaying(); node != "" {
		return fmt.Errorf("%s may have the missing messages in its Raft log; this node waits until it has applied them, "+
			"unless it runs with --on-corruption=%s", node, PolicySalvage)
	}
	return fmt.Errorf("%d of %d other nodes answered, and none of them has all that is missing here; this node waits for "+
		"the rest, unless it runs with --on-corruption=%s",
		len(e.others), e.nodes-1, PolicySalvage)
}

// healLog takes the missing entries from another node. Where none has them any more, it takes the
// whole log of one.
func (g *Guard) healLog(ctx context.Context, peers *others, d *storedReplica) error {
	if filled, err := g.fillLog(ctx, peers, d); filled || err != nil {
		return err
	}
	_, err := g.adoptLog(ctx, peers, d.Stream, d.found, 0, filepath.Join(g.aside(d), "log"))
	if !errors.Is(err, errKeepOwn) {
		return err
	}
	if err := d.DropSnapshots(g.aside(d)); err != nil {
		return err
	}
	if len(d.found.Holes) > 0 {
		h := d.found.Holes[0]
		if d.found.OnlyEndDamaged() {
			h.After = d.found.Last // a compacted log keeps its last index in a tombstone
		}
		if err := d.Cut(ctx, h, g.aside(d)); err != nil {
			return err
		}
	}
	return d.DropCaches()
}

// errKeepOwn means that the readable part of a Raft log is the best that the cluster has. Either no
// other node has this log, as after its stream was deleted, or none has as many entries.
var errKeepOwn = errors.New("no other node has a better Raft log")

// adoptLog replaces a Raft log by one that goes at least as far, as Raft does for a member that
// lags. If all nodes have answered, the longest will do: what this node has beyond it was not
// committed. A damaged log counts for that, too: entries that it shares with this one had a quorum.
//
// Where the end is damaged, nothing tells how far the log went. This node may have acknowledged an
// entry there that only one other node has. With a log without that entry it would vote for a leader
// that lacks it, too. So all nodes must answer.
//
// A power failure can damage the end on several nodes at once. The only whole log may then be far
// behind. So the node with the most readable entries cuts off its end, and the others wait for it.
//
// For a whole log, members is the size of its group, and else 0. That log stays if it is the longest and a member has
// lost its own: the two may have been a quorum. from is still the node with the best other log.
func (g *Guard) adoptLog(ctx context.Context, peers *others, log store.Stream, found store.Audited, members int,
	aside string) (from string, err error) {
	own, err := log.End(ctx)
	if err != nil {
		return "", err
	}
	endDamaged := slices.ContainsFunc(found.Holes, func(h store.Hole) bool { return h.Before == 0 })
	whole := func(a answer) bool { return a.Whole && !endDamaged && a.End.Covers(own) }
	said, err := peers.ask(ctx, question{Target: log.Name, Log: true}, whole)
	if err != nil {
		return "", err
	}
	e := evidence{nodes: g.expected(peers)}
	var best, longest answer // of the whole logs, and of all
	holders := 0
	for _, a := range said {
		if a.HasCopy {
			holders++
		}
		if a.Whole && a.End.Covers(best.End) {
			best = a
		}
		if a.End.Covers(longest.End) {
			longest = a
		}
		a.Whole = whole(a)
		e.others = append(e.others, a.testimony)
	}
	switch do, _ := decide(e); {
	case do == wait:
		return "", e.missing()
	case do == fetch, best.Whole && best.End.Covers(own) && best.End.Covers(longest.End): // adopt the best
	case holders == 0:
		return "", errKeepOwn
	case holders < members-1 && best.Whole && !best.End.Covers(own):
		return best.Node, nil
	case !own.Covers(longest.End) && !best.End.Covers(longest.End) && g.cfg.Policy != PolicySalvage:
		return "", fmt.Errorf("%s has the longest Raft log, and must repair it first", longest.Node)
	case found.OnlyEndDamaged() && own.Covers(best.End):
		return "", errKeepOwn
	case !best.Whole:
		return "", errors.New("no other node has a whole Raft log")
	case !best.End.Covers(longest.End) && g.cfg.Policy != PolicySalvage:
		return "", fmt.Errorf("the Raft log of %s goes further than any whole one; this node waits for its repair, "+
			"unless it runs with --on-corruption=%s", longest.Node, PolicySalvage)
	}
	ship, data, err := peers.fetch(ctx, question{From: best.Node, Target: log.Name, Log: true})
	if err != nil {
		return "", err
	}
	return best.Node, log.Adopt(ctx, store.Snapshot{Name: ship.Snapshot, Data: data}, peers.source(best.Node, log.Name,
		true, true), aside)
}

// fillLog is true when every hole was closed with the entries that stood there.
func (g *Guard) fillLog(ctx context.Context, peers *others, d *storedReplica) (bool, error) {
	for _, h := range d.found.Holes {
		if h.Before == 0 {
			return false, nil // more may have followed
		}
		said, err := peers.ask(ctx, question{Target: d.target(), Log: true, After: h.After, Before: h.Before},
			func(a answer) bool { return a.Whole })
		i := slices.IndexFunc(said, func(a answer) bool { return a.Whole })
		if err != nil || i < 0 {
			return false, err
		}
		if err := d.Fill(ctx, h, peers.source(said[i].Node, d.target(), true, false), g.aside(d)); err != nil {
			return false, err
		}
	}
	if err := d.DropCaches(); err != nil {
		return false, err
	}
	found, err := d.Audit(ctx)
	if err != nil || len(found.Damaged) > 0 {
		return false, err
	}
	return d.Linked(ctx)
}
