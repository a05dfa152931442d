package advice

import (
	"cmp"
	"encoding/json"
	"path"
	"slices"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/semantics"
)

// This file finds the evidence that the symptoms of known bugs ask for.

const (
	wrongLastID = "nats:10070"           // the refusal of a Nats-Expected-Last-Msg-Id
	nodeStopped = "stopped with SIGTERM" // beside [semantics.NodeKilled]
	// flowWindow is about how many bytes an origin sends before it waits for flow control.
	flowWindow = 2 << 20
)

// add enters a word of the table of bugs. It holds if any call says so.
func (s *stream) add(word string, holds bool) { s.facts[word] = s.facts[word] || holds }

// addFaults enters what happened to the nodes.
func (f Failure) addFaults(s *stream) {
	for _, x := range s.faults {
		s.add(x.Kind, true)
	}
	for word, trait := range map[string]history.FaultTraits{"restarted": history.FaultEndsProcess,
		"killed": history.FaultKills, "power-lost": history.FaultLosesUnsynced, "clock-moved": history.FaultMovesClock} {
		s.add(word, slices.ContainsFunc(s.faults, with(trait)))
	}
	s.addStops(f.History)
	s.addDamage(f.History)
	s.add("all-down", len(s.spans(with(history.FaultEndsProcess), s.Replicas)) > 0)
	s.add("all-power-lost", len(s.spans(with(history.FaultLosesUnsynced), s.Replicas)) > 0)
	s.add("quorum-down", len(s.spans(takesDown, s.majority())) > 0)
	s.add("wiped", s.facts["wipe"] || s.facts["kill-and-wipe"])
	s.add("isolated", s.facts["isolate"] || s.facts["partition"] || s.facts["cut-routes"])
	s.add("election", slices.ContainsFunc(s.faults, takesDown) || s.facts["restarted"] || s.facts["step-down"] ||
		s.facts["isolated"])
	s.add("in-lame-duck", slices.ContainsFunc(s.faults, func(x history.FaultRun) bool {
		atThatTime := x.Decided-lastAck <= f.At && f.At <= x.Until()
		return atThatTime && (x.Kind == "lame-duck" || x.Kind == "rollout")
	}))
}

// addStops enters the restarts that are no faults, such as kill-all and start. Those before the first
// operation only form the cluster.
func (s *stream) addStops(h *history.History) {
	if len(h.Ops) == 0 {
		return
	}
	down := map[string]string{} // the event that ended each node
	for _, e := range h.Events {
		if e.Kind != "node" || len(e.Nodes) != 1 || e.At < h.Ops[0].Invoke {
			continue
		}
		switch node := e.Nodes[0]; {
		case e.Name == semantics.NodeKilled, e.Name == nodeStopped:
			down[node] = e.Name
		case e.Name == semantics.NodeStarted && down[node] != "":
			s.add("restarted", true)
			s.add("killed", down[node] == semantics.NodeKilled)
			s.add("all-down", !slices.ContainsFunc(s.nodes, func(n string) bool { return down[n] == "" }))
			delete(down, node)
		}
	}
}

// addDamage enters what probes measured of damaged files. "damaged" is for those of no stream.
func (s *stream) addDamage(h *history.History) {
	var flipped, truncated, shared bool
	for _, e := range h.Events {
		if e.Stage != history.StageInForce {
			continue
		}
		own, _ := measured(e, filesOf+s.name, filesOf+"KV_"+s.name, filesOf+"OBJ_"+s.name)
		others, _ := measured(e, sharedFiles)
		before, _ := measured(e, "size_before")
		size, known := measured(e, "size") // negative for a file that was removed
		if own > 0 && known && size >= 0 {
			flipped, truncated = flipped || size == before, truncated || size < before
		}
		shared = shared || others > 0
	}
	s.add("bit-flipped", flipped)
	s.add("truncated", truncated)
	s.add("damaged", shared)
}

// origin is a mirror or a source. One in another account has a prefix for its deliveries.
type origin struct{ External struct{ Deliver string } }

// addLastState enters what the stream and its replicas were like in the end.
func (s *stream) addLastState(h *history.History) {
	var last history.Metadata
	for _, e := range h.Events {
		if m, ok := e.Metadata(); ok && m.Config != "" && s.is(cmp.Or(m.Use, &history.Use{Name: m.Target}).Name) {
			last = m
		}
	}
	var config struct {
		MaxAge  int64 `json:"max_age"`
		Mirror  origin
		Sources []origin
	}
	_ = json.Unmarshal([]byte(last.Config), &config) // else it has none of these
	s.add("max-age", config.MaxAge > 0)
	s.add("imported-origin", slices.ContainsFunc(append(config.Sources, config.Mirror), func(o origin) bool {
		return o.External.Deliver != ""
	}))
	s.add("one-window", flowWindow/2 <= last.Bytes && last.Bytes <= 2*flowWindow)
	ends := map[string]uint64{} // by the way in which they were read
	behind := false
	for _, r := range h.Replicas {
		if !s.is(path.Base(r.Target)) || r.Last == 0 {
			continue
		}
		ends[r.Source] = cmp.Or(ends[r.Source], r.Last)
		behind = behind || r.Last != ends[r.Source]
	}
	s.add("replica-behind", behind)
}
