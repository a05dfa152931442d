package advice

import (
	"cmp"
	"encoding/json"
	"fmt"
	"math"
	"path"
	"slices"
	"strings"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/impact"
	"github.com/unibus/unibus/sut/knownbugs"
)

// This file reconstructs, from the history of a run, the streams that a failed claim is about. A claim is a checker
// with its parameters, such as "no acked message of ORDERS is lost". The advice depends on how each stream was
// configured, which nodes held it, and which faults hit those nodes.

// stream is what the history reveals about one stream: its configuration, its placement and the run's faults.
type stream struct {
	knownbugs.Stream
	name       string
	nodes      []string           // nodes that may have held a replica
	extraNodes int                // if the placement is unknown, how many of nodes held no replica
	faults     []history.FaultRun // all faults of the run that took effect

	failure   Failure
	clustered bool
}

// checkerParams holds the checker parameters that identify a claim's streams and consumers.
type checkerParams struct {
	Check              check.Spec // the inner checker, if the claim wraps one
	Target, Consumer   string
	Targets, Consumers []string
	MaxDeliver         int `json:"max_deliver"`
}

// streams returns the streams that the claim is about. A claim that names no stream is about all streams.
func (f Failure) streams() (streams []*stream) {
	var p checkerParams
	_ = json.Unmarshal(f.Spec.Params, &p)  // the checker has already validated them
	_ = json.Unmarshal(p.Check.Params, &p) // only check.Trimmed wraps another checker
	targets := append(p.Targets, p.Target)
	var metadata []history.Metadata // the recorded descriptions of streams
	for _, e := range f.History.Events {
		if m, ok := e.Metadata(); ok && m.Config != "" {
			metadata = append(metadata, m)
			if p.Target == "" && len(p.Targets) == 0 {
				targets = append(targets, m.Target)
			}
		}
	}
	slices.Sort(targets)
	for _, target := range slices.Compact(targets) {
		if target != "" {
			streams = append(streams, f.stream(target, p, metadata))
		}
	}
	return streams
}

// stream collects what the history reveals about target, which is a claim's name for a stream or bucket.
func (f Failure) stream(target string, p checkerParams, metadata []history.Metadata) *stream {
	s := &stream{name: path.Base(target), failure: f}
	s.Storage = "file" // the default for test clients' streams, which have no metadata in the history
	s.faults = slices.DeleteFunc(history.Faults(f.History), func(x history.FaultRun) bool {
		tookEffectAt := x.InForce
		return x.Noop || tookEffectAt == 0 // deliberately not injected, or never took effect
	})
	replicaTarget := s.readMetadata(target, p.Consumer, metadata)
	s.inferRetention(p)
	s.locateReplicas(f.History, replicaTarget)
	s.ruleOutHarmlessFaults(f.History)
	return s
}

// readMetadata sets the stream's name, configuration and consumers from the recorded descriptions of target. If
// consumer is not "", it ignores all other consumers. It returns the name under which the history lists the stream's
// replicas, or "" if that is unknown.
//
// Depending on its checker, a claim has one of three names for the same stream:
//
//	KV_cfg           the stream     Metadata.Target
//	cfg              its bucket     Metadata.Use.Bucket, or Metadata.Target without "KV_"
//	ACCOUNT/KV_cfg   its replicas   Metadata.Use.Group
func (s *stream) readMetadata(target, consumer string, metadata []history.Metadata) (replicaTarget string) {
	for _, m := range metadata {
		names := cmp.Or(m.Use, &history.Use{Name: m.Target}) // only some descriptions have Use
		ofTarget := m.Target == target || m.Target == "KV_"+target || names.Group == target || names.Bucket == target
		// A description without Use has no account, so only the last part of the target can be compared.
		byNameAlone := m.Use == nil && m.Target == s.name
		if !ofTarget && !byNameAlone {
			continue
		}
		s.name = names.Name
		replicaTarget = cmp.Or(names.Group, replicaTarget)
		_ = json.Unmarshal([]byte(m.Config), &s.Stream) // the server wrote this JSON
		for _, c := range m.Consumers {
			var config knownbugs.Consumer
			if (consumer == "" || consumer == c.Name) && json.Unmarshal([]byte(c.Config), &config) == nil {
				s.Consumers = append(s.Consumers, config)
			}
		}
	}
	return replicaTarget
}

// inferRetention sets the retention policy that the work queue checker implies: a work queue, or interest if the claim
// lists Consumers. It does nothing for the claims of other checkers.
func (s *stream) inferRetention(p checkerParams) {
	if cmp.Or(p.Check.Checker, s.failure.Spec.Checker) != (check.WorkQueue{}).Name() {
		return
	}
	s.Retention = "workqueue"
	if len(p.Consumers) > 0 {
		s.Retention = "interest"
	}
	s.Consumers = append(s.Consumers, knownbugs.Consumer{MaxDeliver: p.MaxDeliver})
}

// hasName reports whether name refers to the stream, with or without the "KV_" prefix of a bucket's stream.
func (s *stream) hasName(name string) bool {
	return strings.TrimPrefix(name, "KV_") == strings.TrimPrefix(s.name, "KV_")
}

// locateReplicas sets the stream's replica count and the nodes that may have held a replica: the nodes that had a
// replica at the end of the run, and any that were peer-removed. If the history shows too few replicas, every node
// is a candidate.
func (s *stream) locateReplicas(h *history.History, replicaTarget string) {
	var allNodes []string
	for _, e := range h.Events {
		if e.Kind == "node" {
			allNodes = append(allNodes, e.Nodes...)
		}
	}
	allNodes = sortedUnique(allNodes)
	s.clustered = len(allNodes) > 1
	for _, r := range h.Replicas {
		if r.Target == replicaTarget || replicaTarget == "" && s.hasName(path.Base(r.Target)) {
			s.nodes = append(s.nodes, r.Node)
			s.Replicas = cmp.Or(s.Replicas, r.Replicas)
		}
	}
	const assumedReplicas = 3 // if the history has no replica count
	s.Replicas = cmp.Or(s.Replicas, min(len(allNodes), assumedReplicas))
	if len(sortedUnique(s.nodes)) < s.Replicas {
		s.nodes = allNodes
		s.extraNodes = max(len(allNodes)-s.Replicas, 0)
	}
	for _, x := range s.faults {
		if x.Kind == "peer-remove" {
			s.nodes = append(s.nodes, x.Nodes...)
		}
	}
}

func sortedUnique(names []string) []string {
	return slices.Compact(slices.Sorted(slices.Values(names)))
}

func (s *stream) majority() int { return s.Replicas/2 + 1 }

// describeQuorum describes a majority of the stream's replicas, for use in a sentence.
func (s *stream) describeQuorum() string {
	if s.Replicas == 1 {
		return "its only replica"
	}
	return fmt.Sprintf("%d of its %d replicas", s.majority(), s.Replicas)
}

// A span is an interval on the history's clock, in nanoseconds.
type span struct{ from, to int64 }

const forever = math.MaxInt64

func hasTrait(trait history.FaultTraits) func(history.FaultRun) bool {
	return func(x history.FaultRun) bool { return x.Traits.Has(trait) }
}

// takesDown reports whether a fault makes its nodes unavailable to the cluster.
func takesDown(fault history.FaultRun) bool {
	return fault.Traits.Has(history.FaultEndsProcess) || impact.Of(fault.Kind).Has(impact.Freezes|impact.Isolates)
}

// affectedIntervals returns the intervals in which matching faults affected at least the given number of the
// stream's replicas at once.
//
// Such an interval can only begin when a fault begins. So for each fault, we take the time until which each node
// is affected by the faults begun so far; the nth latest of those times ends the interval. If the placement is
// unknown, n includes s.extraNodes, so that enough replicas were affected wherever they were.
//
// For example, n1 is down from 10 to 30 and n2 from 20 to 40. At the second fault the ends are 30 and 40, so two
// replicas are affected from 20 to 30.
func (s *stream) affectedIntervals(match func(history.FaultRun) bool, replicas int) (intervals []span) {
	for _, latest := range s.faults {
		beganAt := latest.Decided
		var ends []int64
		for _, node := range sortedUnique(s.nodes) {
			end := int64(0)
			for _, fault := range s.faults {
				if fault.Action && replicas != 1 { // an operator action handles one node at a time
					continue
				}
				if match(fault) && fault.Decided <= beganAt && slices.Contains(fault.Nodes, node) {
					end = max(end, faultEnd(fault))
				}
			}
			ends = append(ends, end)
		}
		slices.Sort(ends)
		neededNodes := max(replicas, 1) + s.extraNodes
		if i := len(ends) - neededNodes; i >= 0 && ends[i] > beganAt {
			intervals = append(intervals, span{from: beganAt, to: ends[i]})
		}
	}
	return intervals
}

// faultEnd returns when a fault ended, or forever if it was never healed.
func faultEnd(fault history.FaultRun) int64 {
	healingBeganAt := fault.Healing
	if fault.Action || healingBeganAt != 0 { // an operator action, such as a purge, needs no healing
		return fault.Until() // the time of its last recorded stage
	}
	return forever
}
