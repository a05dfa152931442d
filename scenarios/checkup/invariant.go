package checkup

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"
)

// This file is the framework for checks on streams and consumers. A check turns snapshots of what the cluster
// reports, taken two seconds apart, into Findings. An invariant is a function that takes a view, which is one stream
// or consumer in two snapshots, and returns the violations that it finds. forEachStream and forEachConsumer turn
// invariants into a check.
//
// A snapshot is not atomic: each server reads each stream and consumer at a different moment. If a
// stream ends at sequence 100 and its consumer is at 105 in the same snapshot, five messages may
// simply have arrived between the two reads. But every read of one snapshot precedes every read of
// the next. If the consumer was at 105 in the first snapshot and the stream ends at 100 in the
// second, something is wrong. An invariant must therefore either compare a counter that only grows
// with an earlier value of another counter, or rely on values that are the same in both snapshots.
//
// In the first snapshot there is no earlier state, so a view compares the stream with itself. An
// invariant then reports what it would report if nothing changed, and such a provisional finding
// makes Run take the second snapshot.

// streamView is a stream in two snapshots. The embedded stream is the current state.
type streamView struct {
	*stream
	was  *stream   // in the previous snapshot; the embedded stream itself if there is none
	snap *snapshot // the current snapshot
}

// consumerView is a consumer in two snapshots, as reported by the consumer leader.
type consumerView struct {
	*consumerInfo
	was    *consumerInfo
	stream streamView
}

// violation describes how a stream or consumer breaks an invariant.
type violation struct {
	evidence string
	severity Severity // "" for the check's default severity
	fix      string   // advice, with the placeholders STREAM, CONSUMER and SERVER
	server   string   // replaces SERVER
	consumer string   // replaces CONSUMER; "" if the violation concerns the stream
}

// newViolations returns a single violation with the given advice and formatted evidence.
func newViolations(fix, format string, args ...any) []violation {
	return []violation{{fix: fix, evidence: fmt.Sprintf(format, args...)}}
}

// asWarnings lowers the violations to warnings, and returns them.
func asWarnings(violations []violation) []violation {
	for i := range violations {
		violations[i].severity = Warning
	}
	return violations
}

// demoteToWarningIf lowers the violations to warnings if mayBeHarmless is set, and returns them.
func demoteToWarningIf(mayBeHarmless bool, violations []violation) []violation {
	if mayBeHarmless {
		return asWarnings(violations)
	}
	return violations
}

// withServer sets the server that the violations' advice refers to, and returns them.
func withServer(name string, violations []violation) []violation {
	for i := range violations {
		violations[i].server = name
	}
	return violations
}

// streamView pairs st with its state in the previous snapshot. It returns false if st is nil, was
// recreated in between, or did not report its state in both snapshots. (A stream that is known only
// by name has a replica count of 0.)
func (s *snapshot) streamView(st *stream) (streamView, bool) {
	v := streamView{stream: st, was: st, snap: s}
	if st != nil && s.before != nil {
		v.was = s.before.find(st.key())
	}
	if v.was == nil { // st is nil or new
		return v, false
	}
	reportedTwice := st.Config.Replicas > 0 && v.was.Config.Replicas > 0
	return v, reportedTwice && v.was.Created == st.Created
}

// forEachStream returns a check function that applies the invariants to every stream. For each
// stream, only the first invariant that fails is reported. Violations with the same advice and
// severity share a finding.
func forEachStream(invariants ...func(streamView) []violation) func(*snapshot) []Finding {
	return func(s *snapshot) (out []Finding) {
		var kinds []violation // one for each finding
		for i := range s.Streams {
			v, ok := s.streamView(&s.Streams[i])
			if !ok {
				continue
			}
			for _, found := range firstViolated(v, invariants) {
				kind := violation{severity: found.severity, fix: found.fix}
				if !slices.Contains(kinds, kind) {
					kinds = append(kinds, kind)
					out = append(out, Finding{Severity: found.severity})
				}
				v.addToFinding(&out[slices.Index(kinds, kind)], found)
			}
		}
		return out
	}
}

// forEachConsumer is like [forEachStream] for consumers. It skips a consumer unless both the
// consumer and its stream had a leader in both snapshots.
func forEachConsumer(invariants ...func(consumerView) []violation) func(*snapshot) []Finding {
	return forEachStream(func(v streamView) (out []violation) {
		if !v.hadLeaderInBoth() {
			return nil
		}
		for _, c := range v.consumers() {
			for _, found := range firstViolated(c, invariants) {
				found.consumer = c.Name
				out = append(out, found)
			}
		}
		return out
	})
}

func firstViolated[V any](v V, invariants []func(V) []violation) []violation {
	for _, invariant := range invariants {
		if violations := invariant(v); len(violations) > 0 {
			return violations
		}
	}
	return nil
}

// addToFinding adds a violation to f. The placeholders in the advice are filled in from the first
// violation that is added.
func (v streamView) addToFinding(f *Finding, found violation) {
	label, asset := v.snap.label(v.stream), v.asset()
	asset.Consumer = found.consumer
	if found.consumer != "" {
		label = "consumer " + found.consumer + " of " + label
	}
	if len(f.Assets) == 0 {
		stream := quoted(asset.Stream) // the advice has command lines for the nats tool
		if v.Domain != "" {
			stream = "--js-domain " + quoted(v.Domain) + " " + stream
		}
		f.Fix = strings.NewReplacer("STREAM", stream, "CONSUMER", quoted(found.consumer), "SERVER", quoted(found.server)).
			Replace(found.fix)
	}
	if len(f.Assets) == 0 || f.Assets[len(f.Assets)-1] != asset {
		f.Assets = append(f.Assets, asset)
	}
	f.Evidence = append(f.Evidence, label+": "+found.evidence)
}

// consumers returns views of the consumers that existed and had a leader in both snapshots.
func (v streamView) consumers() (out []consumerView) {
	was := make(map[string]*consumerInfo, len(v.was.Consumers))
	for i := range v.was.Consumers {
		was[v.was.Consumers[i].Name] = &v.was.Consumers[i]
	}
	for i := range v.Consumers {
		c := &v.Consumers[i]
		old := was[c.Name]
		sameConsumer := old != nil && old.Created == c.Created
		if sameConsumer && v.snap.reportedByLeader(c.Group) && v.snap.reportedByLeader(old.Group) {
			out = append(out, consumerView{consumerInfo: c, was: old, stream: v})
		}
	}
	return out
}

// reportedByLeader reports whether the Raft group g has a working leader, and g is that leader's own description of
// the group. A follower's description can be recognised because it lists the leader among the peers. A nil group, as
// on a standalone server, qualifies.
func (s *snapshot) reportedByLeader(g *raftGroup) bool {
	return g == nil || !s.leaderless(g) && g.peer(g.Leader) == nil
}

// peer returns the peer with the given name, or nil. g may be nil.
func (g *raftGroup) peer(name string) *peer {
	if g != nil {
		if i := slices.IndexFunc(g.Peers, func(p peer) bool { return p.Name == name }); i >= 0 {
			return &g.Peers[i]
		}
	}
	return nil
}

// hadLeaderInBoth reports whether a working leader, not necessarily the same one, reported the stream's
// state in both snapshots. Otherwise the state may be stale, and must not be compared with
// consumers or other streams.
func (v streamView) hadLeaderInBoth() bool {
	return v.snap.reportedByLeader(v.Group) && v.snap.reportedByLeader(v.was.Group)
}

// lastActive returns the time of the consumer's last delivery or ack, or else of its creation.
func (c *consumerInfo) lastActive() timestamp {
	return max(c.Created, c.Delivered.ActiveAt, c.AckFloor.ActiveAt)
}

// isProvisional reports whether s is the first snapshot of a live cluster, so that a second one can
// still confirm its findings.
func (s *snapshot) isProvisional() bool { return s.before == nil && !s.recorded }

// now returns the time against which ages are measured, by the stream leader's clock if it is
// known. For a provisional snapshot this is the expected time of the second one, so that a timeout
// that will have expired by then triggers the second snapshot.
func (v streamView) now() timestamp {
	now := cmp.Or(v.Now, timestampOf(v.snap.At))
	if v.snap.isProvisional() {
		now += timestamp(secondLook) // the time between two snapshots
	}
	return now
}

// timeSince returns the time since event, or since the consumer's creation if event is unset or earlier.
func (c consumerView) timeSince(event timestamp) time.Duration {
	return c.stream.now().since(max(event, c.Created))
}

// unchanged reports whether the stream has neither stored nor removed a message between the
// snapshots.
func (v streamView) unchanged() bool { return v.State.sameRange(v.was.State) }
