package checkup

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"
)

// streamView is a stream at two looks. A look is not atomic: each server reads each stream and
// consumer at its own moment. But all of one look precedes all of the next. So an invariant compares
// a counter that only grows with what another one was, or relies on what has not changed.
//
// At the first look, was is the stream itself. An invariant then reports what it would report if
// nothing changed, and that asks for the second look.
type streamView struct {
	*stream
	was *stream
	s   *snapshot
}

// consumerView is a consumer at two looks, in the words of its leader.
type consumerView struct {
	*consumerInfo
	was *consumerInfo
	of  streamView
}

// violation is how a stream or consumer breaks an invariant.
type violation struct {
	evidence string
	severity Severity // if not that of the check
	fix      string   // STREAM and CONSUMER stand for their names, SERVER for server
	server   string
	consumer string
}

func violated(fix, format string, args ...any) []violation {
	return []violation{{fix: fix, evidence: fmt.Sprintf(format, args...)}}
}

// doubtful lowers violations to warnings if they may have a harmless cause.
func doubtful(doubt bool, all []violation) []violation {
	for i := range all {
		if doubt {
			all[i].severity = Warning
		}
	}
	return all
}

func onServer(name string, all []violation) []violation {
	for i := range all {
		all[i].server = name
	}
	return all
}

// view reports false for a stream that has not told its state at both looks.
func (s *snapshot) view(st *stream) (streamView, bool) {
	v := streamView{st, st, s}
	if st != nil && s.before != nil {
		v.was = s.before.find(st.key())
	}
	return v, v.was != nil && st.Config.Replicas > 0 && v.was.Config.Replicas > 0 && v.was.Created == st.Created
}

// ofStreams makes a check of invariants. The first one that a stream violates speaks for it.
// Violations with the same advice share a finding.
func ofStreams(invariants ...func(streamView) []violation) func(*snapshot) []Finding {
	return func(s *snapshot) (out []Finding) {
		var kinds []violation // one for each finding
		for i := range s.Streams {
			v, ok := s.view(&s.Streams[i])
			if !ok {
				continue
			}
			for _, bad := range firstViolated(v, invariants) {
				kind := violation{severity: bad.severity, fix: bad.fix}
				if !slices.Contains(kinds, kind) {
					kinds, out = append(kinds, kind), append(out, Finding{Severity: bad.severity})
				}
				v.report(&out[slices.Index(kinds, kind)], bad)
			}
		}
		return out
	}
}

// ofConsumers is ofStreams for the consumers that had a leader at both looks.
func ofConsumers(invariants ...func(consumerView) []violation) func(*snapshot) []Finding {
	return ofStreams(func(v streamView) (out []violation) {
		if !v.reliable() {
			return nil
		}
		for _, c := range v.consumers() {
			for _, bad := range firstViolated(c, invariants) {
				bad.consumer = c.Name
				out = append(out, bad)
			}
		}
		return out
	})
}

func firstViolated[V any](v V, invariants []func(V) []violation) []violation {
	for _, invariant := range invariants {
		if all := invariant(v); len(all) > 0 {
			return all
		}
	}
	return nil
}

// report adds a violation to a finding. The advice names the first of the finding's assets.
func (v streamView) report(f *Finding, bad violation) {
	label, asset := v.s.label(v.stream), v.asset()
	if asset.Consumer = bad.consumer; bad.consumer != "" {
		label = "consumer " + bad.consumer + " of " + label
	}
	if len(f.Assets) == 0 {
		stream := quoted(asset.Stream)
		if v.Domain != "" {
			stream = "--js-domain " + quoted(v.Domain) + " " + stream
		}
		f.Fix = strings.NewReplacer("STREAM", stream, "CONSUMER", quoted(bad.consumer), "SERVER", quoted(bad.server)).
			Replace(bad.fix)
	}
	if len(f.Assets) == 0 || f.Assets[len(f.Assets)-1] != asset {
		f.Assets = append(f.Assets, asset)
	}
	f.Evidence = append(f.Evidence, label+": "+bad.evidence)
}

func (v streamView) consumers() (out []consumerView) {
	was := make(map[string]*consumerInfo, len(v.was.Consumers))
	for i := range v.was.Consumers {
		was[v.was.Consumers[i].Name] = &v.was.Consumers[i]
	}
	for i := range v.Consumers {
		c := &v.Consumers[i]
		if old := was[c.Name]; old != nil && old.Created == c.Created && v.s.led(c.Group) && v.s.led(old.Group) {
			out = append(out, consumerView{c, old, v})
		}
	}
	return out
}

// led reports whether a group has a leader, and is described by it. A follower lists the leader
// among its peers.
func (s *snapshot) led(g *group) bool { return g == nil || !s.leaderless(g) && g.peer(g.Leader) == nil }

func (g *group) peer(name string) *peer {
	if g != nil {
		if i := slices.IndexFunc(g.Peers, func(p peer) bool { return p.Name == name }); i >= 0 {
			return &g.Peers[i]
		}
	}
	return nil
}

// reliable reports whether the stream's state can be held against that of others.
func (v streamView) reliable() bool { return v.s.led(v.Group) && v.s.led(v.was.Group) }

func (c *consumerInfo) lastUsed() instant {
	return max(c.Created, c.Delivered.Active, c.AckFloor.Active)
}

// provisional reports whether a second look can follow.
func (s *snapshot) provisional() bool { return s.before == nil && !s.recorded }

// now is the time of the deciding look, by the leader's clock.
func (v streamView) now() instant {
	now := cmp.Or(v.Now, instantOf(v.s.At))
	if v.s.provisional() {
		now += instant(secondLook)
	}
	return now
}

// age is how long ago something happened to the consumer, or else how old it is.
func (c consumerView) age(event instant) time.Duration {
	return c.of.now().since(max(event, c.Created))
}

// unchanged reports whether the stream has neither stored nor removed a message.
func (v streamView) unchanged() bool { return v.State.holds(v.was.State) }
