package advice

import (
	"slices"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/impact"
	"github.com/unibus/unibus/reports/internal/semantics"
	"github.com/unibus/unibus/sut/knownbugs"
)

const (
	wrongLastID = "nats:10070" // the refusal of a Nats-Expected-Last-Msg-Id
	// flowWindow is about how many bytes an origin sends before it waits for flow control.
	flowWindow = 2 << 20
)

// has reports whether a word of the table of known bugs holds for the stream. A word is a feature of streams, one of
// [facts], or the kind of a fault.
func (s *stream) has(word string) bool {
	if feature, ok := knownbugs.Features[word]; ok && feature.UsedBy(&s.Stream) {
		return true
	}
	if holds, ok := facts[word]; ok && holds(s) {
		return true
	}
	return s.suffered(ofKind(word))
}

// facts says how a record shows each word that is neither a feature nor a fault.
var facts = map[string]func(*stream) bool{
	// The servers.
	"jetstream":   func(*stream) bool { return true },
	"cluster":     func(s *stream) bool { return s.clustered },
	"operator":    func(s *stream) bool { return s.suffered(ofKind("push-account")) }, // only that shows JWTs
	"sync-always": func(s *stream) bool { return s.run.Sync == "always" },
	"unsynced":    func(s *stream) bool { return s.run.Sync != "" && s.run.Sync != "always" },
	"gateways":    func(s *stream) bool { hubs, _ := sites(s.run.History); return hubs > 1 },
	"leafnodes":   func(s *stream) bool { _, leafs := sites(s.run.History); return leafs > 0 },

	// The stream.
	"one-replica":      func(s *stream) bool { return s.Replicas == 1 },
	"mirror-transform": func(s *stream) bool { return s.Mirror != nil && len(s.Mirror.Transforms) > 0 },
	"max-age":          func(s *stream) bool { return s.lastState().MaxAge > 0 },
	"imported-origin":  (*stream).copiesOtherAccount,
	"one-window":       (*stream).holdsOneWindow,
	"replica-behind":   (*stream).hasReplicaBehind,

	// What clients did.
	"consumers":       (*stream).wasConsumed,
	"cas":             (*stream).hadCompareAndSet,
	"per-subject":     (*stream).hadCompareAndSet,
	"expected-id":     (*stream).refusedExpectedID,
	"edited":          func(s *stream) bool { return s.changed(isStreamEdit) },
	"scaled":          func(s *stream) bool { return s.changed(isScaling) },
	"consumer-edited": func(s *stream) bool { return s.changed(isConsumerEdit) },
	"recreated":       func(s *stream) bool { return s.changed(isStreamCreation) },
	"purged":          func(s *stream) bool { return s.changed(isPurge) },

	// What happened to the nodes.
	"restarted":      (*stream).wasRestarted,
	"killed":         func(s *stream) bool { return s.suffered(with(history.FaultKills)) || s.restarts().killed },
	"power-lost":     func(s *stream) bool { return s.suffered(with(history.FaultLosesUnsynced)) },
	"clock-moved":    func(s *stream) bool { return s.suffered(with(history.FaultMovesClock)) },
	"wiped":          func(s *stream) bool { return s.suffered(having(impact.EmptiesDisk)) },
	"isolated":       func(s *stream) bool { return s.suffered(having(impact.CutsRoutes)) },
	"election":       (*stream).mayHaveElected,
	"quorum-down":    func(s *stream) bool { return len(s.spans(takesDown, s.majority())) > 0 },
	"all-down":       (*stream).wasAllDown,
	"all-power-lost": func(s *stream) bool { return len(s.spans(with(history.FaultLosesUnsynced), s.Replicas)) > 0 },
	"in-lame-duck":   (*stream).failedInLameDuck,
	"bit-flipped":    func(s *stream) bool { return s.damage().flipped },
	"truncated":      func(s *stream) bool { return s.damage().truncated },
	"damaged":        func(s *stream) bool { return s.damage().shared },
}

func (s *stream) suffered(fault func(history.FaultRun) bool) bool {
	return slices.ContainsFunc(s.faults, fault)
}

func ofKind(kind string) func(history.FaultRun) bool {
	return func(x history.FaultRun) bool { return x.Kind == kind }
}

func having(some impact.Set) func(history.FaultRun) bool {
	return func(x history.FaultRun) bool { return impact.Of(x.Kind).Has(some) }
}

func (s *stream) wasRestarted() bool {
	return s.suffered(with(history.FaultEndsProcess)) || s.restarts().happened
}

func (s *stream) wasAllDown() bool {
	return len(s.spans(with(history.FaultEndsProcess), s.Replicas)) > 0 || s.restarts().allAtOnce
}

func (s *stream) mayHaveElected() bool {
	return s.suffered(takesDown) || s.suffered(having(impact.CutsRoutes|impact.MovesLeader)) || s.wasRestarted()
}

func (s *stream) failedInLameDuck() bool {
	return s.suffered(func(x history.FaultRun) bool {
		atThatTime := x.Decided-lastAck <= s.run.At && s.run.At <= x.Until()
		return atThatTime && impact.Of(x.Kind).Has(impact.EntersLameDuck)
	})
}

// restarts are those that are no faults, such as by the steps kill-all and start.
type restarts struct{ happened, killed, allAtOnce bool }

// restarts leaves out those before the first operation, which only form the cluster.
func (s *stream) restarts() (r restarts) {
	h := s.run.History
	if len(h.Ops) == 0 {
		return r
	}
	down, killed := map[string]bool{}, map[string]bool{}
	for _, e := range h.Events {
		if e.Kind != "node" || len(e.Nodes) != 1 || e.At < h.Ops[0].Invoke {
			continue
		}
		switch node := e.Nodes[0]; {
		case e.Name == semantics.NodeKilled, e.Name == semantics.NodeStopped:
			down[node], killed[node] = true, e.Name == semantics.NodeKilled
		case e.Name == semantics.NodeStarted && down[node]:
			someoneRuns := slices.ContainsFunc(s.nodes, func(n string) bool { return !down[n] })
			r = restarts{happened: true, killed: r.killed || killed[node], allAtOnce: r.allAtOnce || !someoneRuns}
			down[node] = false
		}
	}
	return r
}

// damage is what probes measured of damaged files.
type damage struct {
	flipped, truncated bool // a file of the stream
	shared             bool // a file of no stream
}

func (s *stream) damage() (d damage) {
	for _, e := range s.run.History.Events {
		if e.Stage != history.StageInForce {
			continue
		}
		own, _ := measured(e, filesOf+s.name, filesOf+"KV_"+s.name, filesOf+"OBJ_"+s.name)
		others, _ := measured(e, sharedFiles)
		before, _ := measured(e, "size_before")
		size, known := measured(e, "size") // negative for a file that was removed
		if own > 0 && known && size >= 0 {
			d.flipped, d.truncated = d.flipped || size == before, d.truncated || size < before
		}
		d.shared = d.shared || others > 0
	}
	return d
}
