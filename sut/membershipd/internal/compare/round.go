package compare

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/sut/await"
	"github.com/unibus/unibus/sut/membershipd/internal/absence"
	"github.com/unibus/unibus/sut/membershipd/internal/seqset"
)

// round is one comparison of a group's replicas. It pauses none of them.
//
// A message is stored once, and removed once. So if one replica lacks it, another that has applied at
// least as much must lack it too. Each request therefore waits for the moment of all earlier answers.
type round struct {
	tally
	c *Comparer
	r *replica

	nodes     []string // that answer, by number
	own       int
	upgrading bool // a node runs a release that does not compare
	untold    bool // a node runs one that gives no testimonies
	gently    bool
	after     moment
	surveys   []answer
	end       uint64       // that all must reach; 0 once that is known
	leftovers seqset.Set   // messages of this replica that await a removal which will not come
	skipped   seqset.Set   // those of them that another replica has lost: a consumer may have passed over them
	evicted   seqset.Set   // by the stream's limits, on some replicas
	outlived  seqset.Set   // those of them that this replica has, and a majority has evicted
	putOff    bool         // this replica is to get some of them back later
	settled   seqset.Set   // what all replicas have reached, and lack
	partial   bool         // some replica may not have applied all acks
	keepers   map[int]bool // other replicas with such messages, which this one lacks

	lossesOnly   bool       // a work queue or interest stream is being scaled or moved; see migration.go
	knowsAcks    []bool     // by replica, at the latest read
	explainsGaps bool       // see mustExplainGaps
	unproven     seqset.Set // the differences that did not count because of lossesOnly
}

// begin surveys the replicas. It fails unless this one and another answer. A brief survey has no sequences.
func (c *Comparer) begin(ctx context.Context, r *replica, brief bool) (*round, error) {
	if !c.current(r) {
		return nil, errNotCurrent
	}
	if r.Migrating() && !c.needsVerdict(r) {
		return nil, errMigrating
	}
	nodes, up := slices.Sorted(slices.Values(r.Node.VotingPeerNames())), c.Up()
	if i := slices.Index(nodes, r.Node.GroupLeader()); i > 0 {
		nodes[0], nodes[i] = nodes[i], nodes[0]
	}
	o := &round{tally: tally{size: len(nodes)}, c: c, r: r, after: moment{Commits: map[string]uint64{}},
		keepers: map[int]bool{}, explainsGaps: c.mustExplainGaps(r)}
	o.nodes = slices.DeleteFunc(nodes, func(id string) bool {
		return id != c.self && !up[c.js.NodeName(id)] && time.Since(c.since) > answerLimit // unknown at first
	})
	answers, errs := o.askAll(ctx, request{Verb: survey, Brief: brief})
	nodes, o.nodes = o.nodes, nil
	for i, id := range nodes {
		o.upgrading = o.upgrading || errors.Is(errs[i], nats.ErrNoResponders) && up[c.js.NodeName(id)]
		if errs[i] == nil {
			o.nodes, o.surveys = append(o.nodes, id), append(o.surveys, answers[i])
		}
	}
	o.voters, o.own = len(o.nodes), slices.Index(o.nodes, c.self)
	switch {
	case o.own >= 0 && o.voters > 1:
	case slices.ContainsFunc(errs, func(err error) bool { return err != nil && !errors.Is(err, nats.ErrNoResponders) }):
		return nil, errors.Join(errs...)
	default:
		return nil, errAlone
	}
	mirror := r.stream == nil && r.StreamConfig().Mirror != nil // its leader alone skips to the origin's start
	for i, a := range o.surveys {
		if a.Chosen {
			o.chosen = &i
		}
		if a.End != o.surveys[0].End && !mirror {
			o.end = max(o.end, a.End, o.surveys[0].End)
		}
	}
	return o, nil
}

var errAlone = errors.New("no other replica answers")

func (o *round) askAll(ctx context.Context, q request) ([]answer, []error) {
	q.Group, q.After, q.Gently = o.r.asset.Group, o.after, o.gently
	answers, errs := make([]answer, len(o.nodes)), make([]error, len(o.nodes))
	_ = await.Each(len(o.nodes), func(i int) error {
		answers[i], errs[i] = o.c.ask(ctx, o.nodes[i], q)
		return nil
	})
	for _, a := range answers {
		o.after.advance(a.At)
	}
	return answers, errs
}

// sequences returns those that any replica has, and a sample of those that each one lacks. Evicted messages
// do not crowd others out of it.
func (o *round) sequences(ctx context.Context) (all, uneven seqset.Set, err error) {
	sets, lacking := make([]seqset.Set, o.voters), make([]seqset.Set, o.voters)
	for i, a := range o.surveys {
		if i > 0 && a.State != nil && bytes.Equal(a.State, o.surveys[0].State) {
			sets[i] = sets[0]
			continue
		}
		if sets[i], err = a.sequences(); err != nil {
			return nil, nil, err
		}
	}
	all = sets[0]
	var beyond seqset.Set // the sets are large, and nearly equal
	for _, set := range sets[1:] {
		beyond = seqset.Union(beyond, set.Without(all))
	}
	if len(beyond) > 0 {
		all = seqset.Union(all, beyond)
	}
	for i, set := range sets {
		lacking[i] = all.Without(set)
	}
	if err := o.excuse(ctx, lacking); err != nil {
		return nil, nil, err
	}
	for _, set := range lacking {
		uneven = seqset.Union(uneven, set.Sample(), set.Without(o.evicted).Sample())
	}
	if o.voters == o.size && o.r.stream == nil {
		shortest := slices.MinFunc(o.surveys, func(a, b answer) int { return cmp.Compare(a.End, b.End) })
		o.settled = seqset.Range(1, shortest.End).Without(all)
	}
	return all, uneven, nil
}

// examine compares the replicas at all these sequences.
func (o *round) examine(ctx context.Context, at seqset.Set) (err error) {
	for at = messages(at); err == nil && (len(at) > 0 || o.end > 0); {
		_, err = o.page(ctx, &at)
	}
	return err
}

// page compares the first sequences, and removes them from the set.
func (o *round) page(ctx context.Context, at *seqset.Set) (cost int64, err error) {
	var again seqset.Set
	first, lacking := map[uint64][]uint64{}, make([]seqset.Set, o.voters)
	cost, err = o.read(ctx, at, false, func(seq uint64, sums []uint64, _ testimonies) {
		if slices.Min(sums) == slices.Max(sums) {
			return
		}
		again.Add(seq, seq)
		first[seq] = slices.Clone(sums)
		for i, sum := range sums {
			if sum == absent {
				lacking[i].Add(seq, seq)
			}
		}
	})
	if err == nil {
		err = o.excuse(ctx, lacking) // what was evicted since the survey
	}
	testify := o.r.stream == nil && !o.r.expendable()
	for err == nil && len(again) > 0 {
		_, err = o.read(ctx, &again, testify, func(seq uint64, sums []uint64, said testimonies) {
			if slices.Equal(sums, first[seq]) {
				o.count(seq, sums, said)
			}
		})
	}
	return cost, err
}

// count takes a difference that two reads have shown.
func (o *round) count(seq uint64, sums []uint64, said testimonies) {
	lost := said.give(absence.Lost)
	live := !slices.Contains(sums, moot) && !slices.Contains(sums, acked)
	switch {
	case o.lossesOnly:
		o.countLoss(seq, sums, said)
	case o.partial && !lost: // an ack may explain it
	case live && o.evicted.Has(seq):
	case live:
		o.vote(seq, sums, said)
	case !o.mayGo(sums):
	case o.awaitsRemoval(sums[o.own]):
		o.leftovers.Add(seq, seq)
		if lost && sums[o.own] == acked && o.c.Probation.Holds(o.r.Machine()) { // else it has served them
			o.skipped.Add(seq, seq)
		}
	case sums[o.own] == absent && o.c.Heal: // or two nodes that do not heal would keep telling each other
		for i, sum := range sums {
			o.keepers[i] = o.keepers[i] || sum == acked
		}
	}
}

// awaitsRemoval reports whether a message stays until the leader proposes to remove it.
func (o *round) awaitsRemoval(sum uint64) bool {
	leadersJob := o.r.stream != nil || o.r.StreamConfig().SubjectDeleteMarkerTTL > 0
	return sum == acked || sum == moot && leadersJob && !o.r.Node.Leader()
}

// mayGo reports whether a majority lacks a message, or any replica does and the leader has no use for it.
func (o *round) mayGo(sums []uint64) bool {
	leaderDone := o.nodes[0] == o.r.Node.GroupLeader() && (sums[0] == absent || sums[0] == acked)
	return leaderDone && slices.Contains(sums, absent) ||
		o.voters > o.size/2 && slices.Sorted(slices.Values(sums))[o.size/2] == absent
}

func (o *round) read(ctx context.Context, at *seqset.Set, testify bool,
	each func(seq uint64, sums []uint64, said testimonies)) (cost int64, err error) {
	answers, errs := o.askAll(ctx, request{Verb: read, Spans: (*at)[:min(len(*at), maxSpans)], Testify: testify})
	if err := errors.Join(errs...); err != nil {
		return 0, err
	}
	n, sums := pageCost, make([]uint64, o.voters)
	o.knowsAcks = make([]bool, o.voters)
	for i, a := range answers {
		o.knowsAcks[i] = a.KnowsAcks
		n, cost = min(n, len(a.Sums)/sumSize), max(cost, a.Cost)
		o.untold = o.untold || testify && len(a.Testimonies) == 0
		o.partial = o.partial || a.AcksBehind && o.r.StreamConfig().Retention == server.InterestPolicy
		if a.Migrating && o.r.stream == nil && o.r.StreamConfig().Retention != server.LimitsPolicy {
			o.lossesOnly, o.partial = true, true
		}
		if a.End >= o.end {
			sums[i] = present
		}
	}
	o.vote(0, sums, nil)
	o.end = 0
	var said testimonies
	if testify {
		said = make(testimonies, o.voters)
	}
	for k := 0; k < n && len(*at) > 0; k++ {
		for i, a := range answers {
			sums[i] = a.sum(k)
			if k < len(a.Testimonies) {
				said[i] = a.Testimonies[k]
			}
		}
		each(at.Pop(), sums, said)
	}
	return cost, ctx.Err()
}

// tell makes the replicas that were outvoted, or have leftovers, look for themselves. A node heals only its own.
func (o *round) tell(ctx context.Context) {
	for i, node := range o.nodes {
		if at := o.outvoted(i); len(at) > 0 || o.keepers[i] {
			_, _ = o.c.ask(ctx, node, request{Verb: suspect, Group: o.r.asset.Group, Spans: at.Sample()}) // or next time
		}
	}
}
