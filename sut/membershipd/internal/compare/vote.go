package compare

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/unibus/unibus/sut/membershipd/internal/absence"
	"github.com/unibus/unibus/sut/membershipd/internal/seqset"
)

// This file decides which replica is right.
//
// The replicas vote on each sequence at which they differ. A plain majority would be unsafe: if two replicas lack a
// message that the third has, they may have deleted it, or both may have lost it. So each replica also gives
// evidence, which is its message's timestamp or the reason why it lacks the message. With three replicas:
//
//	A        B        C      result
//	has      has      any    the message wins, even if that undoes a deletion
//	lost     unseen   has    the message wins, because no replica has removed it
//	removed  unseen   has    the absence wins
//	removed  lost     has    ambiguous: the operator decides
//
// "Lost" means that the replica's Raft log shows the message and no removal, and "unseen" that the replica cannot say
// why it lacks the message (package absence).
//
// The replica that is outvoted least often is the best one. The replicas that differ from it are fenced, so that they
// do not lead, and are resynced from their peers.

// endMarker is the sequence under which the replicas vote on their ends: a stream's last sequence, or a consumer's
// number of deliveries. No message has this sequence.
const endMarker = 0

// A tally collects the votes of a round, which is one comparison of a group's replicas. Replicas are identified by
// index, with the leader first if it responded.
type tally struct {
	groupSize  int // the number of voters in the Raft group, including any that did not respond
	responders int
	chosen     *int // the replica that the operator has declared right, or nil
	disputes   []*dispute

	// losesTies holds the replicas that an earlier, decided round has fenced. It is empty if all replicas responded.
	//
	// Suppose that B and C have outvoted A, which has a message that they removed, and then C stops responding. The
	// tie between A and B would go to the message, and so move the fence from A to B.
	losesTies []int
}

// A dispute holds all sequences at which the replicas split in the same way, with the same result.
type dispute struct {
	sides     []byte // by replica: sideAbsent, or a number shared by the replicas with the same digest
	winner    byte   // one of the sides
	ambiguity ambiguity
	seqs      seqset.Set
}

// sideAbsent is the side of the replicas that lack the message.
const sideAbsent = 0

// An ambiguity prevents a resync: messages would be lost, and nothing proves that they should be. The winning side
// serves until the operator decides. Higher values are more severe.
type ambiguity int

const (
	unambiguous        ambiguity = iota
	awaitingReplica              // only a replica that is down may have the messages; see lostJobs
	unexplainedRemoval           // the reasons for an absence conflict, or are unknown
	damagedLength                // the copies have the same bytes, but split them differently; see lengths.go
	twoHistories                 // the replicas use one sequence for different messages, or the log has forked
)

func (a ambiguity) String() string {
	switch a {
	case awaitingReplica:
		return "only a replica that is away may have these messages, so the consumers wait for it"
	case damagedLength:
		return "a subject or header length is damaged, and the nodes cannot tell on which replicas"
	case twoHistories:
		return "the stream has two histories"
	}
	return "the nodes cannot tell whether these were deleted"
}

// evidence is what a stream replica reports about a disputed sequence, in addition to its digest.
type evidence struct {
	Time   int64          `json:"t,omitempty"` // the message's timestamp, if the replica has it
	Absent absence.Reason `json:"a,omitempty"` // why the replica lacks the message otherwise

	// If the replica has the message; see lengths.go. Earlier releases send neither field.
	Content uint64 `json:"c,omitempty"` // a checksum of subject, headers and payload that ignores their lengths
	Defects int    `json:"d,omitempty"` // the number of signs that one of those lengths is damaged
}

type evidenceList []evidence

// hasReason reports whether some replica lacks the message for this reason.
func (list evidenceList) hasReason(reason absence.Reason) bool {
	return slices.Contains(list, evidence{Absent: reason})
}

// vote decides one sequence, given each replica's digest and evidence. A digest is the message's checksum, or
// digestAbsent. ev is nil where there is no evidence, as for consumers and for the end marker (sequence 0).
func (t *tally) vote(seq uint64, digests []uint64, ev evidenceList) {
	if slices.Min(digests) == slices.Max(digests) {
		return // all replicas agree
	}
	d := &dispute{sides: make([]byte, len(digests))}
	for i, digest := range digests {
		if digest != digestAbsent {
			// Number each side after its first replica, counting from 1 because 0 is sideAbsent.
			d.sides[i] = byte(slices.Index(digests, digest) + 1)
		}
	}
	var tieLosers []byte // the side of each fenced replica
	for _, i := range t.losesTies {
		tieLosers = append(tieLosers, d.sides[i])
	}
	// A fenced replica may have been outvoted on another sequence, and still have the only copy of this message. So it
	// loses a tie against the message's absence only if another replica has removed the message.
	messageFirst := ev != nil && !ev.hasReason(absence.Removed)
	d.winner = plurality(d.sides, tieLosers, messageFirst)
	switch {
	case t.chosen != nil:
		d.winner = d.sides[*t.chosen]
	case ev != nil:
		d.applyEvidence(ev, tieLosers)
		if d.winner != sideAbsent && d.ambiguity == unambiguous {
			d.settleLengths(ev)
		}
	}
	i := slices.IndexFunc(t.disputes, func(x *dispute) bool {
		return bytes.Equal(x.sides, d.sides) && x.winner == d.winner && x.ambiguity == d.ambiguity
	})
	if i < 0 {
		i = len(t.disputes)
		t.disputes = append(t.disputes, d)
	}
	t.disputes[i].seqs.Add(seq, seq)
}

// plurality returns the side with the most replicas. A tie goes to the side that occurs less often in tieLosers, then
// to a message over its absence, and then to the side of the first replica, which is the leader. messageFirst swaps the
// first two of these rules.
func plurality(sides, tieLosers []byte, messageFirst bool) byte {
	// MaxFunc returns the first of several equal elements.
	return slices.MaxFunc(sides, func(a, b byte) int {
		moreReplicas := bytes.Count(sides, []byte{a}) - bytes.Count(sides, []byte{b})
		fewerTieLosers := bytes.Count(tieLosers, []byte{b}) - bytes.Count(tieLosers, []byte{a})
		hasMessage := cmp.Compare(min(a, 1), min(b, 1)) // 0 for sideAbsent, and 1 for any message
		if messageFirst {
			return cmp.Or(moreReplicas, hasMessage, fewerTieLosers)
		}
		return cmp.Or(moreReplicas, fewerTieLosers, hasMessage)
	})
}

// applyEvidence corrects the plurality's result. A message may lose only to a removal that some replica has applied,
// or to another version of the same message, meaning one with the same timestamp.
func (d *dispute) applyEvidence(ev evidenceList, tieLosers []byte) {
	var holders []byte
	var times []int64
	var lackers evidenceList
	for i, side := range d.sides {
		if side == sideAbsent {
			lackers = append(lackers, ev[i])
			continue
		}
		holders = append(holders, side)
		if ev[i].Time != 0 { // older releases send no evidence
			times = append(times, ev[i].Time)
		}
	}
	switch removed := lackers.hasReason(absence.Removed); {
	case len(slices.Compact(times)) > 1: // different messages have this sequence
		d.ambiguity = twoHistories
	case d.winner != sideAbsent: // a message has won, so nothing is lost
	// A winner's stream ends before this sequence, so it will reuse the sequence for another message.
	case lackers.hasReason(absence.Unreached):
		d.ambiguity = twoHistories
	// The reasons conflict, or a node of an older release gives none.
	case removed && lackers.hasReason(absence.Lost), !removed && lackers.hasReason(absence.Unknown):
		d.ambiguity = unexplainedRemoval
	case !removed: // the absence has won, but no replica has removed the message
		d.winner = plurality(holders, tieLosers, true)
	}
}

// disputedSeqs returns the sequences of all disputes that match.
func (t *tally) disputedSeqs(wanted func(*dispute) bool) (seqs seqset.Set) {
	for _, d := range t.disputes {
		if wanted(d) {
			seqs = seqset.Union(seqs, d.seqs)
		}
	}
	return seqs
}

// outvotedSeqs returns the sequences at which replica i is not on the winning side. They can include the end marker.
func (t *tally) outvotedSeqs(i int) seqset.Set {
	return t.disputedSeqs(func(d *dispute) bool { return d.sides[i] != d.winner })
}

// surplusSeqs returns the messages that replica i has and a resync would remove or replace.
func (t *tally) surplusSeqs(i int) seqset.Set {
	return withoutEndMarker(t.disputedSeqs(func(d *dispute) bool {
		return d.sides[i] != sideAbsent && d.sides[i] != d.winner
	}))
}

// withoutEndMarker returns only the sequences of messages.
func withoutEndMarker(seqs seqset.Set) seqset.Set {
	return seqs.Without(seqset.Range(endMarker, endMarker))
}

// ambiguity returns the most severe ambiguity of any dispute, and all ambiguous sequences.
func (t *tally) ambiguity() (worst ambiguity, seqs seqset.Set) {
	for _, d := range t.disputes {
		worst = max(worst, d.ambiguity)
	}
	return worst, t.disputedSeqs(func(d *dispute) bool { return d.ambiguity != unambiguous })
}

// bestReplicas returns the replica that is outvoted least often, together with all replicas that are identical to it.
// The result is never empty.
func (t *tally) bestReplicas() (replicas []int) {
	counts := make([]uint64, t.responders)
	for i := range counts {
		counts[i] = t.outvotedSeqs(i).Len()
	}
	first := slices.Index(counts, slices.Min(counts))
	for i := range counts {
		if !slices.ContainsFunc(t.disputes, func(d *dispute) bool { return d.sides[i] != d.sides[first] }) {
			replicas = append(replicas, i)
		}
	}
	return replicas
}

// allResponded reports whether every voter of the group takes part in the round.
func (t *tally) allResponded() bool { return t.responders == t.groupSize }

// decided reports whether the result is final, meaning that the replicas that did not respond could not change it.
func (t *tally) decided() bool {
	return t.allResponded() || t.chosen != nil || len(t.bestReplicas()) > t.groupSize/2
}
