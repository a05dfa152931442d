package check

import (
	"cmp"
	"slices"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/ledger"
	"github.com/unibus/unibus/reports/internal/semantics"
)

// This file has what [ReplicaAgreement.Running] changes.

// lag explains why the replicas of running nodes differ. Its zero value explains nothing.
type lag struct {
	stream   *ledger.Stream
	reported map[string]history.Replica // by node
}

// lagsOf has the targets whose streams remove messages without a publish. Any other stream stands still
// once its writers have stopped, and its files are current.
func (c ReplicaAgreement) lagsOf(h *history.History) map[string]lag {
	if !c.Running || len(h.Replicas) == 0 {
		return nil
	}
	lags, reported := map[string]lag{}, newReplicaSet(h, history.SourceJsz)
	for _, s := range ledger.New(h).Streams {
		group := s.Last.Use.Group
		if !s.App && s.RemovesUnasked(h.Replicas[len(h.Replicas)-1].At) {
			lags[group] = lag{s, reported.last[group]}
		}
	}
	return lags
}

// expiring counts the messages of one record of a replica that may have expired when another one was made.
func (l lag) expiring(has, lacks history.Replica) ledger.Excuses {
	if l.stream == nil || loadReadBacks(l.stream.History, l.stream) != nil {
		return ledger.Excuses{}
	}
	if lacks.Msgs == 0 {
		lacks.First = lacks.Last + 1
	}
	during := semantics.Between(min(has.At, lacks.At)-semantics.ReplicaReportAge, max(has.At, lacks.At))
	due := l.stream.Expiring(during, has.First, lacks.First)
	if end := l.stream.Drain.Last; has.Last > end && l.stream.Configs.Latest().AllowTTL {
		due[ledger.TTL] += int(has.Last - end) // markers and firings after the read-back have TTLs too
	}
	return due
}

// missing gives reasons to the messages that one record of a replica has and another one lacks. Those without one
// are counted under [ledger.NoReason].
func (l lag) missing(has, lacks history.Replica) ledger.Excuses {
	left, found := int(has.Msgs)-int(lacks.Msgs), ledger.Excuses{}
	if left <= 0 {
		return found
	}
	reasons := l.expiring(has, lacks)
	// If a removal is a node's first write after its start, the node buffers that block until its next sync, and
	// relies on the Raft log (filestore.go, enableForWriting).
	if lacks.Source == history.SourceBlocks && has.Msgs < has.Last && lacks.Last < has.Last {
		reasons[ledger.Unflushed] = int(has.Last - lacks.Last)
	}
	for _, r := range ledger.Reasons {
		found[r] = min(left, reasons[r])
		left -= found[r]
	}
	found[ledger.NoReason] = left
	return found
}

// outdatedIndex reports whether a replica has only such damage as removals leave until the next sync: an index.db
// that names former blocks, or an empty block.
func (l lag) outdatedIndex(files history.Replica) bool {
	has, ok := l.reported[files.Node]
	return ok && files.Source == history.SourceBlocks && files.BadRecords == 0 && has.Msgs < has.Last &&
		l.missing(has, files)[ledger.NoReason] == 0
}

// current returns the replicas that must be equal. It judges the others by what they lack: files against the
// report of their node, and a report against the fullest one.
func (l lag) current(all []history.Replica, a *agreement) []history.Replica {
	if l.stream == nil || !slices.ContainsFunc(all, func(r history.Replica) bool {
		return contentOf(r) != contentOf(all[0])
	}) {
		return all
	}
	fullest := slices.MaxFunc(all, func(a, b history.Replica) int { return cmp.Compare(a.Msgs, b.Msgs) })
	return without(all, func(r history.Replica) bool {
		has, ok := l.reported[r.Node]
		if r.Source == history.SourceJsz {
			has = fullest
			if r.Last != has.Last && !l.markersExplain(has, r) {
				return false
			}
		}
		if !ok || sameSize(r, has) {
			return false
		}
		missing := l.missing(has, r)
		if n := missing[ledger.NoReason]; n > 0 {
			a.differ.add(atTime(r.At), "%s (%s): %s lacks %d messages without a reason. It has %s; %s reports %s",
				r.Target, r.Source, r.Node, n, describe(r), has.Node, describe(has))
		}
		for reason, n := range missing {
			a.excused[reason] += n
		}
		a.lagging++
		return true
	})
}

// markersExplain reports whether two reports end at other sequences because messages expired between them. Each of
// those leaves one delete marker at most.
func (l lag) markersExplain(a, b history.Replica) bool {
	if l.stream.Configs.Latest().MarkerTTL <= 0 {
		return false
	}
	if a.Last > b.Last {
		a, b = b, a
	}
	expired := 0
	for _, n := range l.expiring(a, b) {
		expired += n
	}
	return b.Last-a.Last <= uint64(expired)
}

func sameSize(a, b history.Replica) bool { return a.Msgs == b.Msgs && a.Last == b.Last }

// stoodStill reports whether no difference between these replicas would have a reason.
func (l lag) stoodStill(all map[string]history.Replica) bool {
	for node, has := range l.reported {
		if !sameSize(all[node], has) || len(l.expiring(has, history.Replica{At: all[node].At, Last: has.Last})) > 0 {
			return false
		}
	}
	return true
}

// earlierDamage returns a record from during the run with wrong checksums, unless the last record shows that the
// node has repaired them. Files are sound again once the messages have expired, or were consumed.
func earlierDamage(h *history.History, last history.Replica) (history.Replica, bool) {
	for _, r := range h.Replicas {
		repaired := last.First <= r.First && last.Msgs >= r.Msgs
		if sameReplica(r, last) && r.At < last.At && r.BadRecords > 0 && !repaired {
			return r, true
		}
	}
	return history.Replica{}, false
}
