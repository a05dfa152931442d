package compare

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/diverged"
	"github.com/unibus/unibus/sut/membershipd/internal/leadership"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/seqset"
)

// merge heals a follower when no replica is complete. A store takes no message in its middle. So the follower
// writes the winning messages of all replicas to a file, and fills its store from that. After a crash the file
// stays, as one that is kept aside.
func (c *Comparer) merge(ctx context.Context, r *replica, o *round) error {
	if o.outvoted(o.own).Has(0) {
		return errors.New("it waits for a complete replica")
	}
	if err := c.Leadership.Hold(r.Member, leadership.Healing); err != nil {
		return err
	}
	defer c.Leadership.Release(r.Member, leadership.Healing)
	before, err := c.snapshotAtRest(ctx, r)
	if err != nil {
		return err
	}
	state, err := server.DecodeStreamState(before.State)
	if err != nil {
		return err
	}
	file, err := c.Diverged.Write(r.asset, o.winners(ctx, seqset.Held(state), before.Index))
	if err != nil {
		return fmt.Errorf("collect the messages of all replicas: %w", err)
	}
	kept, err := c.keep(r, o.surplus(o.own))
	if err != nil {
		return errors.Join(err, file.Remove())
	}
	c.Log.Warn("this node merges the other replicas into its own", "what", r.name, "kept", kept.Path)
	r.healing.Store(true)
	defer r.healing.Store(false)
	defer c.noteReplaced(r)
	if err := c.refill(ctx, r, state, file); err != nil {
		// The server gets the rest from the leader.
		return errors.Join(err, c.Leadership.Replay(r.Member, leadership.Healing))
	}
	c.Absences(r.Machine()).Presume(o.evicted) // the refill has emptied the record

	if _, err := c.snapshotAtRest(context.WithoutCancel(ctx), r); err != nil { // the earlier one lists them as deleted
		return err
	}
	return errors.Join(c.Absences(r.Machine()).Settle(o.gone()), file.Remove())
}

// snapshotAtRest makes the state of a paused follower its snapshot.
func (c *Comparer) snapshotAtRest(ctx context.Context, r *replica) (s seam.RaftSnapshot, err error) {
	c.drain(ctx, r)
	if !soon(ctx, func() (done bool) {
		if l := c.js.Log(r.Member); l.Processed != l.Commit {
			return false
		}
		s, err = c.raft.TakeSnapshot(r.Member)
		if err == nil && s.Index == c.js.Log(r.Member).Commit { // else the leader has sent a later one
			done, err = c.raft.InstallSnapshot(r.Member, s)
		}
		return done
	}) {
		return s, cmp.Or(err, errNotCurrent)
	}
	return s, err
}

func (c *Comparer) refill(ctx context.Context, r *replica, state *server.StreamReplicatedState,
	from diverged.File) error {
	if err := c.empty(ctx, r, state.Failed); err != nil {
		return err
	}
	defer r.Rederive()
	defer r.Store().ApplySourcesState(state.Sources)
	if err := c.Diverged.Read(from, func(m *seam.Message) error { return r.Append(m.Seq, m.Command()) }); err != nil {
		return err
	}
	return r.SkipTo(state.LastSeq)
}

// gone returns the disputed sequences that no replica is to have.
func (t *tally) gone() seqset.Set { return t.where(func(d *dispute) bool { return d.winner == lacks }) }

// winners yields this replica's messages, with those of the winning side wherever it is outvoted. The others first
// apply the log up to index, so they send nothing that this replica knows to be deleted.
func (o *round) winners(ctx context.Context, held seqset.Set, index uint64) diverged.Source {
	type part struct {
		seqset.Span
		node string
	}
	var parts []part
	for _, x := range held.Without(o.outvoted(o.own)) {
		parts = append(parts, part{x, o.c.self})
	}
	for _, d := range o.disputes {
		if d.sides[o.own] != d.winner && d.winner != lacks {
			for _, x := range d.at {
				parts = append(parts, part{x, o.nodes[slices.Index(d.sides, d.winner)]})
			}
		}
	}
	slices.SortFunc(parts, func(a, b part) int { return cmp.Compare(a.First, b.First) })
	return func(each func(*seam.Message) error) error {
		for _, p := range parts {
			from := diverged.Stored(o.r.Member, seqset.Set{p.Span})
			if p.node != o.c.self {
				from = o.borrowed(ctx, p.node, p.Span, index)
			}
			if err := cmp.Or(ctx.Err(), from(each)); err != nil {
				return err
			}
		}
		return nil
	}
}

func (o *round) borrowed(ctx context.Context, node string, at seqset.Span, index uint64) diverged.Source {
	group := o.r.asset.Group
	return func(each func(*seam.Message) error) error {
		for at.First <= at.Last {
			a, err := o.c.ask(ctx, node, request{Verb: lend, Group: group, Spans: seqset.Set{at},
				After: moment{Commits: map[string]uint64{group: index}}})
			if err != nil {
				return err
			}
			for _, m := range a.Lent {
				if err := each(m.Message()); err != nil {
					return err
				}
			}
			at.First = a.End + 1
		}
		return nil
	}
}

// lend returns the first messages at these sequences, up to End.
func (r *replica) lend(at seqset.Set) (a answer, err error) {
	load := r.Loader()
	for seq := range at.All {
		m, err := load(seq)
		if err != nil {
			return a, err
		}
		a.End, a.Cost = seq, a.Cost+messageCost
		if m != nil {
			a.Lent, a.Cost = append(a.Lent, diverged.LineOf(m)), a.Cost+int64(len(m.Header)+len(m.Body))
		}
		if a.Cost >= fetchBytes {
			break
		}
	}
	return a, nil
}
