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

	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/membershipd/internal/absence"
	"github.com/unibus/unibus/sut/membershipd/internal/seqset"
)

// This file compares the replicas of a group without pausing them.
//
// Writes continue during a round, so two responses never describe the same instant. To tell lag from a real
// difference, a round relies on each sequence being stored once and removed once. Every response carries a
// watermark, and every request makes the replicas wait for the watermarks of all earlier responses. A sequence whose
// digests differ is read a second time, and counts only if no digest has changed.
//
// For example, A has message 7 and B does not. If B was merely behind, it has applied the publish before the second
// read. If B had applied a deletion, A has now applied it too. Either way a digest changes, and the sequence is
// ignored.
//
// A round begins with a survey, which asks each replica which sequences it has, and for its end: a stream's last
// sequence, or a consumer's number of deliveries. The round then reads digests. The digest at a sequence is the
// checksum of a live message, or a marker for one that is absent, expiring or acknowledged. A replica that lacks a
// message also gives evidence: whether it has removed the message, has provably lost it, or has never seen it. The
// replicas then vote on each difference (vote.go).
//
// An outvoted replica is later resynced, which replaces its contents. Messages that only it has are first quarantined,
// that is, saved in a file for the operator. A replica that has just returned is on probation: it is kept from serving
// until it has been compared.

// A round is one comparison of a group's replicas, run by the local replica r. Replicas are identified by their
// index in nodes.
type round struct {
	tally // the votes so far
	c     *Comparer
	r     *replica

	nodes       []string   // the peer IDs of the replicas that responded to the survey, with the leader first
	self        int        // the local replica's index in nodes
	surveys     []response // by replica
	after       watermark  // Raft commit indexes and a time that cover all responses so far
	background  bool       // the round belongs to the background scan of all messages (scan.go)
	requiredEnd uint64     // if the surveyed ends differed, the end that all must have reached by the next read; else 0

	hasOldNode      bool // some node is up but takes no requests, as with a release before 0.4.0
	missingEvidence bool // some node runs a release that sends no evidence
	mayLackAcks     bool // some replica may not have applied all acks, so only proven losses count

	unprovenSeqs seqset.Set // the differences that did not count because of mayLackAcks or migrating
	// unprovenGaps holds, by replica, the unproven sequences that it lacks although the local replica has a live
	// message there, and no removal or eviction explains the gap.
	unprovenGaps map[int]seqset.Set

	// A missed removal is an acknowledged or expired message that a replica still has, and will not remove by itself.
	missedRemovals       seqset.Set   // the local replica's missed removals
	maybeSkippedSeqs     seqset.Set   // the part that another replica has lost, so consumers may have skipped it
	peersMissingRemovals map[int]bool // the other replicas that have missed removals
	goneEverywhere       seqset.Set   // sequences that every replica has reached and none has

	// See evictions.go.
	evictedSeqs       seqset.Set // evicted on some replicas, and exempt from the vote
	evictedByMajority seqset.Set // evicted by a majority, but still on the local replica
	resyncDeferred    bool       // a later resync should restore some evicted messages to the local replica

	// See migration.go.
	migrating       bool   // a work queue or interest stream is being scaled or moved
	knowsAcks       []bool // response.KnowsAcks of each replica, at the latest read
	mustExplainGaps bool   // the local replica is to get back messages that it lacks for no known reason
}

// fullSurvey is the value of brief that makes a survey list the stream's sequences.
const fullSurvey = false

// beginRound starts a round by surveying the group's voters. It fails unless the local replica and at least one
// other respond. A brief survey omits the stream's sequences.
func (c *Comparer) beginRound(ctx context.Context, r *replica, brief bool) (*round, error) {
	if !c.isComparable(r) {
		return nil, errNotCurrent
	}
	// While a group is scaled or moved, compare only a replica that is already in doubt or on probation.
	if r.Migrating() && !c.needsVerdict(r) {
		return nil, errMigrating
	}
	voters := slices.Sorted(slices.Values(r.Node.VotingPeerNames()))
	up := c.PeersUp()
	// The leader goes first, so that it wins ties in the vote.
	if i := slices.Index(voters, r.Node.GroupLeader()); i > 0 {
		voters[0], voters[i] = voters[i], voters[0]
	}
	rd := &round{tally: tally{groupSize: len(voters)}, c: c, r: r, after: watermark{Commits: map[string]uint64{}},
		peersMissingRemovals: map[int]bool{}, mustExplainGaps: c.mustExplainGaps(r)}
	// Skip the nodes that are down, except right after the start, when their state is not yet known.
	rd.nodes = slices.DeleteFunc(voters, func(id string) bool {
		return id != c.self && !up[c.js.NodeName(id)] && time.Since(c.createdAt) > responseTimeout
	})
	if err := rd.surveyNodes(ctx, brief, up); err != nil {
		return nil, err
	}
	rd.prepareVote()
	return rd, nil
}

// surveyNodes surveys rd.nodes, and narrows the round to the nodes that respond. up says which other nodes are
// reachable, by name.
func (rd *round) surveyNodes(ctx context.Context, brief bool, up map[string]bool) error {
	responses, errs := rd.askAll(ctx, request{Verb: verbSurvey, Brief: brief})
	asked := rd.nodes
	rd.nodes = nil
	for i, id := range asked {
		switch {
		case errs[i] == nil:
			rd.nodes = append(rd.nodes, id)
			rd.surveys = append(rd.surveys, responses[i])
		case !rd.hasOldNode && errors.Is(errs[i], nats.ErrNoResponders):
			rd.hasOldNode = up[rd.c.js.NodeName(id)]
		}
	}
	rd.responders = len(rd.nodes)
	rd.self = slices.Index(rd.nodes, rd.c.self)
	if rd.self >= 0 && rd.responders > 1 { // there is something to compare
		return nil
	}
	if slices.ContainsFunc(errs, func(err error) bool { return err != nil && !errors.Is(err, nats.ErrNoResponders) }) {
		return errors.Join(errs...)
	}
	return errNoPeerResponds
}

// prepareVote notes what the surveys mean for the vote: the operator's choice, who loses ties, and whether the ends
// differ.
func (rd *round) prepareVote() {
	// The ends of a mirror's replicas may differ: only the leader skips ahead to the origin's first sequence.
	mirror := rd.r.isStream() && rd.r.StreamConfig().Mirror != nil
	for i, resp := range rd.surveys {
		if resp.Chosen { // by the operator, so it wins every vote
			rd.chosen = &i
		}
		// A replica that an earlier round outvoted must not win a tie just because one of its opponents is now
		// absent.
		if resp.Outvoted && !rd.allResponded() {
			rd.losesTies = append(rd.losesTies, i)
		}
		if resp.End != rd.surveys[0].End && !mirror {
			rd.requiredEnd = max(rd.requiredEnd, resp.End, rd.surveys[0].End)
		}
	}
}

var errNoPeerResponds = errors.New("no other replica answers")

// askAll sends a request to all of the round's replicas in parallel, and advances the round's watermark. It returns
// a response and an error for each replica.
func (rd *round) askAll(ctx context.Context, req request) ([]response, []error) {
	req.Group = rd.r.asset.Group
	req.After = rd.after
	req.Background = rd.background
	responses := make([]response, len(rd.nodes))
	errs := make([]error, len(rd.nodes))
	ask := rd.c.ask
	if req.Verb == verbSurvey {
		ask = rd.c.impatientAsk()
	}
	_ = await.Each(len(rd.nodes), func(i int) error {
		responses[i], errs[i] = ask(ctx, rd.nodes[i], req)
		return nil
	})
	for _, resp := range responses {
		rd.after.advance(resp.At)
	}
	return responses, errs
}

// sequences decodes the surveys. It returns all sequences that any replica has, and a sample of the sequences that
// only some replicas have. It also sets rd.goneEverywhere.
func (rd *round) sequences(ctx context.Context) (all, gapSample seqset.Set, err error) {
	sets := make([]seqset.Set, rd.responders)
	lacking := make([]seqset.Set, rd.responders)
	for i, resp := range rd.surveys {
		if i > 0 && resp.State != nil && bytes.Equal(resp.State, rd.surveys[0].State) {
			sets[i] = sets[0]
			continue
		}
		if sets[i], err = resp.sequences(); err != nil {
			return nil, nil, err
		}
	}
	all = sets[0]
	// The sets are large and nearly equal, so collect their differences instead of building each union.
	var extra seqset.Set
	for _, set := range sets[1:] {
		extra = seqset.Union(extra, set.Without(all))
	}
	if len(extra) > 0 {
		all = seqset.Union(all, extra)
	}
	for i, set := range sets {
		lacking[i] = all.Without(set)
	}
	if err := rd.allowEvictions(ctx, lacking); err != nil {
		return nil, nil, err
	}
	for _, set := range lacking {
		// Sample a second time without the evicted messages, which could otherwise crowd out real differences.
		gapSample = seqset.Union(gapSample, set.Sample(), set.Without(rd.evictedSeqs).Sample())
	}
	if rd.allResponded() && rd.r.isStream() {
		shortest := slices.MinFunc(rd.surveys, func(a, b response) int { return cmp.Compare(a.End, b.End) })
		rd.goneEverywhere = seqset.Range(1, shortest.End).Without(all)
	}
	return all, gapSample, nil
}

// compareAt compares the replicas at all of seqs, and compares their ends if the surveys disagreed.
func (rd *round) compareAt(ctx context.Context, seqs seqset.Set) (err error) {
	for seqs = withoutEndMarker(seqs); err == nil && (len(seqs) > 0 || rd.requiredEnd > 0); {
		_, err = rd.comparePage(ctx, &seqs)
	}
	return err
}

// comparePage compares one page of sequences from the front of *seqs, and removes them from the set. Sequences that
// differ are read twice. It returns the cost of the first read, in bytes.
func (rd *round) comparePage(ctx context.Context, seqs *seqset.Set) (cost int64, err error) {
	var differing seqset.Set
	firstRead := map[uint64][]uint64{}
	lacking := make([]seqset.Set, rd.responders)
	cost, err = rd.readPage(ctx, seqs, withoutEvidence, func(seq uint64, digests []uint64, _ evidenceList) {
		if slices.Min(digests) == slices.Max(digests) {
			return
		}
		differing.Add(seq, seq)
		firstRead[seq] = slices.Clone(digests)
		for i, digest := range digests {
			if digest == digestAbsent {
				lacking[i].Add(seq, seq)
			}
		}
	})
	if err == nil {
		err = rd.allowEvictions(ctx, lacking) // messages may have been evicted since the survey
	}
	// The second read. Only streams give evidence. The bucket that lists the nodes needs none: every node rewrites it
	// each second, so a lost message there is harmless.
	wantEvidence := rd.r.isStream() && !rd.r.isNodesBucket()
	for err == nil && len(differing) > 0 {
		_, err = rd.readPage(ctx, &differing, wantEvidence, func(seq uint64, digests []uint64, ev evidenceList) {
			if slices.Equal(digests, firstRead[seq]) {
				rd.classify(seq, digests, ev)
			}
		})
	}
	return cost, err
}

// classify handles a difference that two reads have shown. It votes on a live message. An expiring or acknowledged
// message is at most a missed removal.
func (rd *round) classify(seq uint64, digests []uint64, ev evidenceList) {
	lost := ev.hasReason(absence.Lost)
	// digestIrrelevant marks a message that is about to expire.
	live := !slices.Contains(digests, digestIrrelevant) && !slices.Contains(digests, digestAcked)
	switch {
	// During a scale or move, acks explain most differences, so stricter rules apply.
	case rd.migrating:
		rd.classifyMigrating(seq, digests, ev)
	case rd.mayLackAcks && !lost: // an ack may explain the difference
		rd.addUnproven(seq, digests, ev)
	case live && rd.evictedSeqs.Has(seq): // the stream's limits explain it
	case live:
		rd.vote(seq, digests, ev)
	case !rd.mayRemove(digests): // too few replicas have removed it
	case rd.awaitsRemoval(digests[rd.self]):
		rd.missedRemovals.Add(seq, seq)
		// A consumer may have skipped the message on the replica that lost it, so it is quarantined before its removal.
		// That applies only on probation: any other replica has been serving the message.
		if lost && digests[rd.self] == digestAcked && rd.c.onProbation(rd.r) {
			rd.maybeSkippedSeqs.Add(seq, seq)
		}
	// Without AutoResync, missed removals are never applied, and two nodes would keep notifying each other.
	case digests[rd.self] == digestAbsent && rd.c.AutoResync:
		for i, digest := range digests {
			rd.peersMissingRemovals[i] = rd.peersMissingRemovals[i] || digest == digestAcked
		}
	}
}

// addUnproven records a difference on which the round cannot vote.
func (rd *round) addUnproven(seq uint64, digests []uint64, ev evidenceList) {
	rd.unprovenSeqs.Add(seq, seq)
	// Note the gaps only if the local replica has a live message whose absence elsewhere is unexplained. A resync
	// quarantines such messages; see droppedByCopying. Digests below digestPresent are markers, not checksums.
	if digests[rd.self] < digestPresent || ev.hasReason(absence.Removed) || rd.evictedSeqs.Has(seq) {
		return
	}
	if rd.unprovenGaps == nil {
		rd.unprovenGaps = map[int]seqset.Set{}
	}
	for i, digest := range digests {
		if digest == digestAbsent {
			gaps := rd.unprovenGaps[i]
			gaps.Add(seq, seq)
			rd.unprovenGaps[i] = gaps
		}
	}
}

// awaitsRemoval reports whether a message with this digest would stay on the local replica until the leader proposes
// its removal. Otherwise the replica's own expiry takes care of it.
func (rd *round) awaitsRemoval(digest uint64) bool {
	// With delete markers, an expiry goes through the Raft log. In a consumer, only the leader drops the pending
	// entries of removed messages.
	leaderRemoves := rd.r.isConsumer() || rd.r.StreamConfig().SubjectDeleteMarkerTTL > 0
	return digest == digestAcked || (digest == digestIrrelevant && leaderRemoves && !rd.r.Node.Leader())
}

// mayRemove reports whether an expiring or acknowledged message may be removed from the replicas that still have it:
// either a majority lacks it, or some replica lacks it and the leader has no use for it.
func (rd *round) mayRemove(digests []uint64) bool {
	leaderResponded := rd.nodes[0] == rd.r.Node.GroupLeader()
	leaderDone := leaderResponded && (digests[0] == digestAbsent || digests[0] == digestAcked)
	if leaderDone && slices.Contains(digests, digestAbsent) {
		return true
	}
	// digestAbsent is the lowest digest, so it reaches this index of the sorted digests only if a majority has it.
	middle := rd.groupSize / 2
	return rd.responders > middle && slices.Sorted(slices.Values(digests))[middle] == digestAbsent
}

// Values for the wantEvidence argument of readPage.
const (
	withEvidence    = true
	withoutEvidence = false
)

// readPage reads one page of digests from all replicas. It removes the sequences that all responses cover from the
// front of *seqs, and calls each for every one. The slices passed to each are indexed by replica, and are reused
// between calls. It returns the highest cost of any response.
func (rd *round) readPage(ctx context.Context, seqs *seqset.Set, wantEvidence bool,
	each func(seq uint64, digests []uint64, ev evidenceList)) (cost int64, err error) {
	responses, errs := rd.askAll(ctx, request{Verb: verbRead, Spans: (*seqs)[:min(len(*seqs), maxSpans)],
		WantEvidence: wantEvidence})
	if err := errors.Join(errs...); err != nil {
		return 0, err
	}
	covered := maxPageCost // the number of digests in the shortest response; starts above any possible number
	for _, resp := range responses {
		covered = min(covered, len(resp.Digests)/digestSize)
		cost = max(cost, resp.BytesRead)
	}
	rd.noteCaveats(responses, wantEvidence)
	digests := make([]uint64, rd.responders)
	// Vote on the ends, as the pseudo-sequence endMarker. A replica that has not reached requiredEnd keeps the zero
	// digest, digestAbsent, and so counts as lacking it.
	for i, resp := range responses {
		if resp.End >= rd.requiredEnd {
			digests[i] = digestPresent
		}
	}
	rd.vote(endMarker, digests, nil)
	rd.requiredEnd = 0
	var ev evidenceList
	if wantEvidence {
		ev = make(evidenceList, rd.responders)
	}
	for k := 0; k < covered && len(*seqs) > 0; k++ {
		for i, resp := range responses {
			digests[i] = resp.digest(k)
			if k < len(resp.Evidence) {
				ev[i] = resp.Evidence[k]
			}
		}
		each(seqs.Pop(), digests, ev)
	}
	return cost, ctx.Err()
}

// noteCaveats records what the responses to a read say about how far their digests can be trusted. Except for
// knowsAcks, a caveat stays for the rest of the round.
func (rd *round) noteCaveats(responses []response, wantEvidence bool) {
	rd.knowsAcks = make([]bool, rd.responders)
	for i, resp := range responses {
		rd.knowsAcks[i] = resp.KnowsAcks
		// Only a node with an earlier release ignores the request for evidence.
		if wantEvidence && len(resp.Evidence) == 0 {
			rd.missingEvidence = true
		}
		if resp.AcksBehind && !rd.mayLackAcks {
			rd.mayLackAcks = rd.r.StreamConfig().Retention == server.InterestPolicy
		}
		if resp.Migrating && rd.r.isStream() && rd.r.StreamConfig().Retention != server.LimitsPolicy {
			rd.migrating = true
			rd.mayLackAcks = true
		}
	}
}

// notifyPeers asks the replicas that are outvoted or have missed removals to check themselves, because a node repairs
// only its own replicas. Errors are ignored, since a later round notifies them again.
func (rd *round) notifyPeers(ctx context.Context) {
	for i, node := range rd.nodes {
		if seqs := rd.outvotedSeqs(i); len(seqs) > 0 || rd.peersMissingRemovals[i] {
			_, _ = rd.c.ask(ctx, node, request{Verb: verbSuspect, Group: rd.r.asset.Group, Spans: seqs.Sample()})
		}
	}
}
