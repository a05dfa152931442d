package model

import (
	"slices"
	"strings"

	"github.com/unibus/unibus/reports/history"
)

// judgeReplicas demands of each replica, up to its last sequence, the messages that nothing can have removed.
// Clients read only the leader. Of two replicas that differ, this tells whether one has lost a message.
func (s *stream) judgeReplicas() {
	namesake := func(o *stream) bool { return o != s && o.name == s.name && (o.account != s.account || !s.past.amnesia) }
	if s.audit == forever || !s.exists(span(s.audit, forever-1)) || slices.ContainsFunc(s.streams, namesake) {
		return // a node may report another stream of this name
	}
	for _, r := range s.replicas() {
		var firm []*entry
		reported := map[string]bool{}
		for _, e := range s.between(0, r.Last) {
			if e.by == nil || e.by.effect != yes || min(e.excused, e.removed.From) <= r.At {
				continue
			}
			if e.seq >= r.First {
				firm = append(firm, e)
			} else if met := s.met(e, r.At); !reported[met] {
				reported[met] = true
				s.demand(ackedMissing, false, ops(e.by, s.calls[len(s.calls)-1]),
					"%v has a replica on %s that lacks sequence %d, which nothing removed.%s", s, r.Node, e.seq, met)
			}
		}
		s.examine(ackedMissing)
		if r.Msgs >= uint64(len(firm)) {
			continue
		}
		var pasts []string // any of them may be the lost one
		for _, e := range firm {
			pasts = append(pasts, s.met(e, r.At))
		}
		slices.Sort(pasts)
		s.demand(ackedMissing, false, nil, "%v has a replica on %s with %d of the %d messages that nothing removed.%s", s,
			r.Node, r.Msgs, len(firm), strings.Join(slices.Compact(pasts), ""))
	}
}

// replicas returns what the nodes have reported about streams of this name.
func (s *stream) replicas() (all []history.Replica) {
	for _, r := range s.h.Replicas {
		if _, name, _ := strings.Cut(r.Target, "/"); name == s.name && r.Source == history.SourceJsz {
			all = append(all, r)
		}
	}
	return all
}

// reportedInLeaf reports whether a node in the domain of a leaf has a stream of this name, or a consumer of it.
// Their targets are "ACCOUNT/STREAM[/CONSUMER] in DOMAIN". The model knows no domains, and judges none of them.
func (s *stream) reportedInLeaf() bool {
	return slices.ContainsFunc(s.h.Replicas, func(r history.Replica) bool {
		group, _, inLeaf := strings.Cut(r.Target, " in ")
		names := strings.Split(group, "/")
		return inLeaf && len(names) > 1 && names[1] == s.name
	})
}

// reportedBeyond counts the sequences after one that a replica has at the end.
func (s *stream) reportedBeyond(seq uint64) (n uint64) {
	for _, r := range s.replicas() {
		if s.alive.To == forever && r.At >= s.audit && r.Last > seq {
			n = max(n, r.Last-seq)
		}
	}
	return n
}
