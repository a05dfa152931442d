package render

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/text"
)

// eventLine is one line of events.jsonl.
type eventLine struct {
	at     int64          // ns in the record
	T      string         `json:"t"` // "+12.345s"
	Kind   string         `json:"kind"`
	Name   string         `json:"name"`
	Stage  history.Stage  `json:"stage,omitempty"`
	Nodes  []string       `json:"nodes,omitempty"`
	Detail string         `json:"detail,omitempty"`
	Noop   bool           `json:"noop,omitempty"`
	Data   map[string]any `json:"data,omitempty"`
}

// EventLines is events.jsonl: the record's timeline for people.
func EventLines(h *history.History) []byte {
	var buf bytes.Buffer
	enc := json.NewEncoder(&buf)
	enc.SetEscapeHTML(false)
	for _, x := range timeline(h) {
		if err := enc.Encode(x); err != nil { // it was decoded from JSON, so it encodes
			fmt.Fprintf(&buf, "{%q:%q}\n", "error", err.Error())
		}
	}
	return buf.Bytes()
}

// timeline merges events, changes of connections and changes of health by time.
func timeline(h *history.History) []eventLine {
	var xs []eventLine
	for _, e := range h.Events {
		xs = append(xs, eventLine{at: e.At, Kind: e.Kind, Name: e.Name, Stage: e.Stage, Nodes: e.Nodes,
			Detail: e.Detail, Noop: e.Noop, Data: e.Data})
	}
	for _, c := range h.Conns {
		x := eventLine{at: c.At, Kind: "conn", Name: c.Client, Detail: c.State}
		if c.Node != "" {
			x.Nodes = []string{c.Node}
		}
		if c.Err != "" {
			x.Detail += ": " + c.Err
		}
		xs = append(xs, x)
	}
	xs = append(xs, healthChanges(h)...)
	slices.SortStableFunc(xs, func(a, b eventLine) int { return cmp.Compare(a.at, b.at) })
	for i := range xs {
		xs[i].T = text.Stamp(xs[i].at)
	}
	return xs
}

// healthChanges are the samples whose status differs from the one before, by node and endpoint.
func healthChanges(h *history.History) []eventLine {
	var xs []eventLine
	last := map[string]int{}
	for _, s := range h.Health {
		key := s.Node + "/" + s.Probe
		if code, ok := last[key]; ok && code == s.Code {
			continue
		}
		last[key] = s.Code
		xs = append(xs, eventLine{at: s.At, Kind: "health", Name: s.Probe, Nodes: []string{s.Node}, Detail: s.Answer()})
	}
	return xs
}
