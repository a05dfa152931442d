package advice

import (
	"slices"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/impact"
	"github.com/unibus/unibus/reports/internal/semantics"
	"github.com/unibus/unibus/sut/knownbugs"
)

// This file evaluates the preconditions of known nats-server bugs, so that the report of a failure can name the bugs
// that could explain it. Package knownbugs lists each bug's preconditions as keywords, such as "killed" or
// "one-replica", and [stream.meetsPrecondition] decides from the history, the run's record, whether a keyword holds.

const (
	wrongLastID = "nats:10070" // JetStream's error for a wrong Nats-Expected-Last-Msg-Id
	// flowWindow is roughly how many bytes a stream sends to a mirror or source before it waits for flow control.
	flowWindow = 2 << 20
)

// meetsPrecondition reports whether a precondition keyword holds for the stream. The keyword is a stream feature in
// knownbugs.Features, a key of [preconditions], or a fault kind.
func (s *stream) meetsPrecondition(word string) bool {
	if feature, ok := knownbugs.Features[word]; ok && feature.UsedBy(&s.Stream) {
		return true
	}
	if holds, ok := preconditions[word]; ok && holds(s) {
		return true
	}
	return s.hadFault(ofKind(word))
}

// preconditions has a predicate for each precondition keyword that is neither a stream feature nor a fault kind.
var preconditions = map[string]func(*stream) bool{
	// The servers. The action push-account is the only sign of operator mode in a history.
	"jetstream":   func(*stream) bool { return true },
	"cluster":     func(s *stream) bool { return s.clustered },
	"operator":    func(s *stream) bool { return s.hadFault(ofKind("push-account")) }, // operator mode (JWTs)
	"sync-always": func(s *stream) bool { return s.failure.Sync == "always" },
	"unsynced":    func(s *stream) bool { return s.failure.Sync != "" && s.failure.Sync != "always" },
	"gateways":    func(s *stream) bool { hubs, _ := countClusters(s.failure.History); return hubs > 1 },
	"leafnodes":   func(s *stream) bool { _, leafs := countClusters(s.failure.History); return leafs > 0 },

	// The stream.
	"one-replica":      func(s *stream) bool { return s.Replicas == 1 },
	"mirror-transform": func(s *stream) bool { return s.Mirror != nil && len(s.Mirror.Transforms) > 0 },
	"max-age":          func(s *stream) bool { return s.lastState().MaxAge > 0 },
	"imported-origin":  (*stream).hasCrossAccountOrigin,
	"one-window":       (*stream).holdsOneFlowWindow,
	"replica-behind":   (*stream).hasReplicaBehind,

	// What clients did.
	"consumers":       (*stream).wasConsumed,
	"cas":             (*stream).hadCompareAndSet,
	"per-subject":     (*stream).hadCompareAndSet,
	"expected-id":     (*stream).refusedExpectedID,
	"edited":          func(s *stream) bool { return s.hadChange(isStreamUpdate) },
	"scaled":          func(s *stream) bool { return s.hadChange(isScaling) },
	"consumer-edited": func(s *stream) bool { return s.hadChange(isConsumerUpdate) },
	"recreated":       func(s *stream) bool { return s.hadChange(isStreamCreation) },
	"purged":          func(s *stream) bool { return s.hadChange(isPurge) },

	// What happened to the nodes. A fault's traits and its impact are two sets of flags for what it does to a node.
	// affectedIntervals(match, n) returns the periods in which matching faults hit at least n replicas at once.
	"restarted":   (*stream).wasRestarted,
	"killed":      func(s *stream) bool { return s.hadFault(hasTrait(history.FaultKills)) || s.restarts().killed },
	"power-lost":  func(s *stream) bool { return s.hadFault(hasTrait(history.FaultLosesUnsynced)) },
	"clock-moved": func(s *stream) bool { return s.hadFault(hasTrait(history.FaultMovesClock)) },
	"wiped":       func(s *stream) bool { return s.hadFault(hasImpact(impact.EmptiesDisk)) },
	"isolated":    func(s *stream) bool { return s.hadFault(hasImpact(impact.CutsRoutes)) },
	"election":    (*stream).mayHaveElected,
	"quorum-down": func(s *stream) bool { return len(s.affectedIntervals(takesDown, s.majority())) > 0 },
	"all-down":    (*stream).wasAllDown,
	"all-power-lost": func(s *stream) bool {
		return len(s.affectedIntervals(hasTrait(history.FaultLosesUnsynced), s.Replicas)) > 0
	},
	"in-lame-duck": (*stream).failedInLameDuck,
	"bit-flipped":  func(s *stream) bool { return s.damage().flipped },
	"truncated":    func(s *stream) bool { return s.damage().truncated },
	"damaged":      func(s *stream) bool { return s.damage().shared },
}

// hadFault reports whether any of the run's faults matches, regardless of the nodes that it affected.
func (s *stream) hadFault(match func(history.FaultRun) bool) bool {
	return slices.ContainsFunc(s.faults, match)
}

func ofKind(kind string) func(history.FaultRun) bool {
	return func(x history.FaultRun) bool { return x.Kind == kind }
}

func hasImpact(impacts impact.Set) func(history.FaultRun) bool {
	return func(x history.FaultRun) bool { return impact.Of(x.Kind).Has(impacts) }
}

func (s *stream) wasRestarted() bool {
	return s.hadFault(hasTrait(history.FaultEndsProcess)) || s.restarts().happened
}

func (s *stream) wasAllDown() bool {
	return len(s.affectedIntervals(hasTrait(history.FaultEndsProcess), s.Replicas)) > 0 || s.restarts().allAtOnce
}

func (s *stream) mayHaveElected() bool {
	return s.hadFault(takesDown) || s.hadFault(hasImpact(impact.CutsRoutes|impact.MovesLeader)) || s.wasRestarted()
}

// failedInLameDuck reports whether the failure began while a fault had a node in lame duck mode.
func (s *stream) failedInLameDuck() bool {
	return s.hadFault(func(x history.FaultRun) bool {
		injectedAt, failedAt := x.Decided, s.failure.At
		// An outage is dated from the last successful operation, which may precede the fault by up to gapLead.
		atThatTime := injectedAt-gapLead <= failedAt && failedAt <= x.Until()
		return atThatTime && impact.Of(x.Kind).Has(impact.EntersLameDuck)
	})
}

// restarts summarizes the node restarts in the history's node events. These include restarts that are not recorded
// as faults, such as those by the steps kill-all and start.
type restarts struct{ happened, killed, allAtOnce bool }

// restarts summarizes the run's node restarts. It ignores restarts before the first client operation, which only
// serve to form the cluster.
func (s *stream) restarts() (r restarts) {
	h := s.failure.History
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
			down[node] = true
			killed[node] = e.Name == semantics.NodeKilled
		case e.Name == semantics.NodeStarted && down[node]:
			anyRunning := slices.ContainsFunc(s.nodes, func(n string) bool { return !down[n] })
			r = restarts{happened: true, killed: r.killed || killed[node], allAtOnce: r.allAtOnce || !anyRunning}
			down[node] = false
		}
	}
	return r
}

// damage summarizes the file damage that probes measured. A probe checks that an injected fault took effect.
type damage struct {
	flipped, truncated bool // one of the stream's files was changed in place, or shortened
	shared             bool // a file that belongs to no stream was damaged
}

func (s *stream) damage() (d damage) {
	for _, e := range s.failure.History.Events {
		if e.Stage != history.StageInForce {
			continue
		}
		// The probes count the damaged files by stream. s.name may be that of a bucket or an object store, whose stream
		// has a prefix.
		streamFiles, _ := sumProbeFigures(e, filesOfPrefix+s.name, filesOfPrefix+"KV_"+s.name, filesOfPrefix+"OBJ_"+s.name)
		otherFiles, _ := sumProbeFigures(e, sharedFiles)
		sizeBefore, _ := sumProbeFigures(e, "size_before")
		size, known := sumProbeFigures(e, "size") // negative for a file that was removed
		if streamFiles > 0 && known && size >= 0 {
			d.flipped = d.flipped || size == sizeBefore
			d.truncated = d.truncated || size < sizeBefore
		}
		d.shared = d.shared || otherFiles > 0
	}
	return d
}
