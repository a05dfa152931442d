package check

import (
	"cmp"
	"slices"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/ledger"
	"github.com/unibus/unibus/reports/internal/semantics"
)

// This file implements [ReplicaAgreement.Running], the comparison of replicas on running nodes.
//
// Once the writers stop, most streams no longer change, and their replicas must be identical. A stream that removes
// messages by itself, for example through max_age, keeps changing while the nodes are inspected one after another. If
// n1 reports 100 messages and n2 reports 97 a moment later, that is allowed only if three messages may have expired in
// between. Any remainder is a violation, with these exceptions:
//   - After a removal, a node's files may lack its newest messages until the next sync (explainMissing).
//   - Until that sync, the files may also have an outdated index or an empty block (outdatedIndex).
//   - The last sequences may differ by the delete markers that expiry adds (markersExplain).
//
// Lag never explains a bad checksum, even if the damaged message has expired since (earlierDamage).
//
// A replica is observed in two ways: its node's jsz output is a "report", and the scan of its
// message blocks on disk is its "files".
//
// The functions below compare two such observations, called fuller and shorter: the one with the messages in question,
// and the one without them. The stream's ledger (package ledger) knows when each message may have expired.

// A replicaLag explains differences between a stream's replicas on running nodes. The zero value explains
// none.
type replicaLag struct {
	stream   *ledger.Stream
	reported map[string]history.Replica // latest jsz report, by node
}

// lagsOf returns a lag, keyed by replica target, for each stream that can remove messages without a
// publish. Other streams stop changing when their writers stop, so their files are up to date.
func (c ReplicaAgreement) lagsOf(h *history.History) map[string]replicaLag {
	if !c.Running || len(h.Replicas) == 0 {
		return nil
	}
	lags := map[string]replicaLag{}
	reported := newReplicaSet(h, history.SourceJsz)
	for _, s := range ledger.New(h).Streams {
		group := s.Final.Use.Group // the Target of the stream's history.Replica records
		lastObservedAt := h.Replicas[len(h.Replicas)-1].At
		writtenByApp := s.App // by the user's application rather than by the test clients
		if !writtenByApp && s.RemovesWithoutPublish(lastObservedAt) {
			lags[group] = replicaLag{stream: s, reported: reported.last[group]}
		}
	}
	return lags
}

// hasReadBack loads the read-back, which is the stream's content at the end of the run. The ledger can explain no
// missing message without it.
func (l replicaLag) hasReadBack() bool {
	return l.stream != nil && loadReadBacks(l.stream.History, l.stream) == nil
}

// countMayHaveExpired counts, by reason, the messages in fuller that may have expired by the time at which shorter was
// observed.
//
// An empty replica counts as starting after its last sequence. The period is extended backwards, because a report
// may describe the replica as it was a little earlier.
func (l replicaLag) countMayHaveExpired(fuller, shorter history.Replica) ledger.ReasonCounts {
	if !l.hasReadBack() {
		return ledger.ReasonCounts{}
	}
	if shorter.Msgs == 0 {
		shorter.First = shorter.Last + 1
	}
	during := semantics.Between(min(fuller.At, shorter.At)-semantics.ReplicaReportAge, max(fuller.At, shorter.At))
	due := l.stream.CountExpiring(during, fuller.First, shorter.First)
	// Messages after the read-back are delete markers and fired schedules, which the server wrote. They expire too.
	if readBackEnd := l.stream.ReadBack.Last; fuller.Last > readBackEnd && l.stream.Configs.Latest().AllowTTL {
		due[ledger.TTL] += int(fuller.Last - readBackEnd)
	}
	return due
}

// explainMissing attributes to reasons the number of messages by which shorter falls short of fuller. The
// unexplained remainder is counted under [ledger.NoReason].
func (l replicaLag) explainMissing(fuller, shorter history.Replica) ledger.ReasonCounts {
	left := int(fuller.Msgs) - int(shorter.Msgs)
	found := ledger.ReasonCounts{}
	if left <= 0 {
		return found
	}
	reasons := l.countMayHaveExpired(fuller, shorter)
	missingTail := max(0, int(fuller.Last)-int(shorter.Last))
	// A released message leaves the last sequence as it is, so it must not make up for a message at the end.
	if l.hasReadBack() && left > missingTail {
		reasons[ledger.Consumed] = min(left-missingTail, l.stream.CountReleased(shorter, max(fuller.At, shorter.At)))
	}
	// If a removal is a node's first write after its start, the node buffers that block until its next sync, and
	// relies on the Raft log (filestore.go, enableForWriting). The files then end before the report does. Fewer
	// messages than sequences (Msgs < Last) show that there was a removal.
	if shorter.Source == history.SourceBlocks && fuller.Msgs < fuller.Last {
		reasons[ledger.Unflushed] = missingTail
	}
	for _, r := range ledger.Reasons {
		found[r] = min(left, reasons[r])
		left -= found[r]
	}
	found[ledger.NoReason] = left
	return found
}

// outdatedIndex reports whether the damage in a replica's files can be what removals leave behind
// until the next sync: an index.db that lists deleted blocks, or an empty block.
func (l replicaLag) outdatedIndex(files history.Replica) bool {
	fuller, ok := l.reported[files.Node]
	recordsIntact := files.Source == history.SourceBlocks && files.BadRecords == 0
	hasRemovals := fuller.Msgs < fuller.Last
	return ok && recordsIntact && hasRemovals && l.explainMissing(fuller, files)[ledger.NoReason] == 0
}

// withoutLagging returns the replicas that must be identical. A replica that may be lagging is left out
// and checked here instead: files are compared with their node's report, and a report with the
// report that has the most messages. Unexplained missing messages are recorded in findings.
//
// A replica stays in the result if it has the same size as its reference, if its node has no report, or if it is a
// report whose last sequence differs for no known reason. Expiry cannot explain a difference in those cases.
func (l replicaLag) withoutLagging(all []history.Replica, findings *agreement) []history.Replica {
	if l.stream == nil || !slices.ContainsFunc(all, func(r history.Replica) bool {
		return contentOf(r) != contentOf(all[0])
	}) {
		return all
	}
	fullest := slices.MaxFunc(all, func(a, b history.Replica) int { return cmp.Compare(a.Msgs, b.Msgs) })
	return without(all, func(r history.Replica) bool {
		fuller, ok := l.reported[r.Node]
		if r.Source == history.SourceJsz {
			fuller = fullest
			if r.Last != fuller.Last && !l.markersExplain(fuller, r) {
				return false
			}
		} else if sameSize(r, fuller) && l.onlyExpiryDiffers(fullest, r) && !hasDifferentTwin(r, all) {
			fuller = fullest // the messages left this node before its report, and another node only after its files were read
		}
		if !ok || sameSize(r, fuller) {
			return false
		}
		missing := l.explainMissing(fuller, r)
		if n := missing[ledger.NoReason]; n > 0 {
			findings.differ.add(atTime(r.At),
				"%s (%s): %s lacks %d {message|messages} without a reason. It has %s; %s reports %s",
				r.Target, r.Source, r.Node, n, describe(r), fuller.Node, describe(fuller))
		}
		for reason, n := range missing {
			findings.excused[reason] += n
		}
		findings.lagging++
		return true
	})
}

// onlyExpiryDiffers reports whether shorter has the same last sequence as fuller, and lacks only messages that may have
// expired.
func (l replicaLag) onlyExpiryDiffers(fuller, shorter history.Replica) bool {
	return shorter.Last == fuller.Last && l.explainMissing(fuller, shorter)[ledger.NoReason] == 0
}

// hasDifferentTwin reports whether another replica has the same size and range as r, but other content.
func hasDifferentTwin(r history.Replica, all []history.Replica) bool {
	return slices.ContainsFunc(all, func(other history.Replica) bool {
		return sameSize(other, r) && contentOf(other).first == contentOf(r).first && other.Digest != r.Digest
	})
}

// markersExplain reports whether delete markers can account for the different last sequences of two
// reports. Each message that expired between the reports adds at most one marker.
func (l replicaLag) markersExplain(a, b history.Replica) bool {
	if l.stream.Configs.Latest().MarkerTTL <= 0 {
		return false
	}
	if a.Last > b.Last {
		a, b = b, a
	}
	expired := 0
	for _, n := range l.countMayHaveExpired(a, b) {
		expired += n
	}
	return b.Last-a.Last <= uint64(expired)
}

func sameSize(a, b history.Replica) bool { return a.Msgs == b.Msgs && a.Last == b.Last }

// isQuiescent reports whether the replicas match their nodes' reports and no message can have
// expired in between. Self-tests need this, because lag could otherwise explain the injected
// difference.
func (l replicaLag) isQuiescent(all map[string]history.Replica) bool {
	for node, fuller := range l.reported {
		oneShort := all[node] // the replica after a self-test has dropped one of its messages
		oneShort.Msgs -= min(oneShort.Msgs, 1)
		if !sameSize(all[node], fuller) || l.explainMissing(fuller, oneShort)[ledger.Consumed] > 0 ||
			len(l.countMayHaveExpired(fuller, history.Replica{At: all[node].At, Last: fuller.Last})) > 0 {
			return false
		}
	}
	return true
}

// earlierDamage returns an earlier observation of the same replica that had bad checksums, unless
// last shows a repair. A clean final scan does not prove a repair by itself: the damaged messages
// may simply have expired or been consumed.
func earlierDamage(h *history.History, last history.Replica) (history.Replica, bool) {
	for _, r := range h.Replicas {
		repaired := last.First <= r.First && last.Msgs >= r.Msgs
		if sameReplica(r, last) && r.At < last.At && r.BadRecords > 0 && !repaired {
			return r, true
		}
	}
	return history.Replica{}, false
}
