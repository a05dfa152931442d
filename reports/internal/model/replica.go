package model

import (
	"slices"
	"strings"

	"github.com/unibus/unibus/reports/history"
)

// This file checks what each node reported about its own replica of a stream in the audit, the last phase of a run.
// The reports are compared with the model's entries, one for each stream sequence, which bound when the message was
// stored and removed. The checks report a violation by calling require with a false condition.

// checkReplicas checks that each replica has, up to its own last sequence, the acknowledged
// messages that nothing can have removed. Clients mostly read from the leader, so they would miss a
// loss on a follower.
//
// The check uses only a replica's first sequence, last sequence and message count. A loss in the
// middle shows only if the count is lower than the number of required messages.
func (s *stream) checkReplicas() {
	// Reports are matched by stream name alone. The model treats a stream after a data loss as a new stream, but
	// the earlier one in the same account is no reason to skip the check.
	sameName := func(o *stream) bool {
		return o != s && o.name == s.name && (o.account != s.account || !s.startedBy.dataLoss)
	}
	if s.auditStart == forever || !s.existedThroughout(span(s.auditStart, forever-1)) ||
		slices.ContainsFunc(s.streams, sameName) {
		return // a node may report another stream of this name
	}
	for _, report := range s.replicaReports() {
		var required []*entry
		reported := map[string]bool{}
		for _, e := range s.entriesBetween(0, report.Last) {
			// A replica may be ahead of the leader, and so may have removed the message sooner.
			mayBeRemoved := min(e.replicaMayLackSince, e.removed.From) <= report.At
			if !e.wasAcked() || mayBeRemoved {
				continue
			}
			if e.seq >= report.First {
				required = append(required, e)
			} else if context := s.describeEntry(e, report.At); !reported[context] {
				// context lists the events that may have caused the loss. Report one message for each such list.
				reported[context] = true
				s.require(ackedMissing.as("on-disk"), false, ops(e.publish, s.calls[len(s.calls)-1]),
					"%v has a replica on %s that lacks sequence %d, which nothing removed.%s", s,
					report.Node, e.seq, context)
			}
		}
		s.countCheck(ackedMissing)
		if report.Msgs >= uint64(len(required)) {
			continue
		}
		var contexts []string // any of the required messages may be the lost one
		for _, e := range required {
			contexts = append(contexts, s.describeEntry(e, report.At))
		}
		slices.Sort(contexts)
		s.require(ackedMissing.as("too-few"), false, nil,
			"%v has a replica on %s with %d of the %d {message|messages} that nothing removed.%s", s,
			report.Node, report.Msgs, len(required), strings.Join(slices.Compact(contexts), ""))
	}
}

// replicaReports returns what the nodes reported about streams with this name, in any account.
func (s *stream) replicaReports() (reports []history.Replica) {
	for _, r := range s.h.Replicas {
		// Target is "ACCOUNT/STREAM".
		if _, name, _ := strings.Cut(r.Target, "/"); name == s.name && r.Source == history.SourceJsz {
			reports = append(reports, r)
		}
	}
	return reports
}

// reportedInLeaf reports whether a node in a leaf's JetStream domain reported a stream with this
// name, or one of its consumers. Such targets have the form "ACCOUNT/STREAM[/CONSUMER] in DOMAIN".
// The model does not support domains, and does not check these replicas.
func (s *stream) reportedInLeaf() bool {
	return slices.ContainsFunc(s.h.Replicas, func(r history.Replica) bool {
		group, _, inLeaf := strings.Cut(r.Target, " in ")
		names := strings.Split(group, "/")
		return inLeaf && len(names) > 1 && names[1] == s.name
	})
}

// maxReplicaSeqsAfter returns the largest number of sequences after seq that any replica has at the end
// of the run.
func (s *stream) maxReplicaSeqsAfter(seq uint64) (n uint64) {
	for _, r := range s.replicaReports() {
		if s.alive.To == forever && r.At >= s.auditStart && r.Last > seq {
			n = max(n, r.Last-seq)
		}
	}
	return n
}
