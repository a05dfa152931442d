package reports

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/text"
)

// highlights are the figures that a reader asks for first.
type highlights struct {
	Acked, Lost int     // acknowledged writes
	Gap         float64 // longest time without an acked write, in seconds; 0 if it was not measured
	GapIn       string  // the scenario that it was measured in
	AppGap      float64 // longest time without a success of the user's application; 0 if there is none
	Faults      int
}

// Headline sums up what a reader asks for first: lost writes, the longest gap, and faults.
func Headline(proofs []Proof) string {
	var all highlights
	for _, p := range proofs {
		if p.Evidence.Variant == "" { // a negative control says nothing about the build
			all.add(highlightsOf(p))
		}
	}
	return all.String()
}

// highlightsOf reads them from the results of the claims.
func highlightsOf(p Proof) highlights {
	h := highlights{GapIn: p.Evidence.Name()}
	for _, f := range p.Faults {
		if !f.Noop {
			h.Faults++
		}
	}
	for _, r := range p.Claims {
		if r.Claim.NegativeControl() || r.Claim.Information {
			continue
		}
		figure := func(name string) int {
			v, _ := r.Result.Figure(name)
			return int(v)
		}
		switch r.Claim.Spec.Checker {
		case check.StreamAccounting{}.Name(), check.Appends{}.Name(), check.KVDurable{}.Name(), check.WorkQueue{}.Name():
			h.Acked += figure("acked")
			h.Lost += figure("acked_missing")
		case check.Availability{}.Name():
			gap, _ := r.Result.Figure("longest_gap_s")
			if ofApplication(r.Claim.Spec) {
				h.AppGap = max(h.AppGap, gap)
			} else {
				h.Gap = max(h.Gap, gap)
			}
		}
	}
	return h
}

func ofApplication(s check.Spec) bool {
	var c check.Availability
	return json.Unmarshal(s.Params, &c) == nil && slices.Contains(c.Kinds, string(history.Call))
}

// add sums up scenarios.
func (h *highlights) add(o highlights) {
	h.Acked, h.Lost, h.Faults = h.Acked+o.Acked, h.Lost+o.Lost, h.Faults+o.Faults
	h.AppGap = max(h.AppGap, o.AppGap)
	if o.Gap > h.Gap {
		h.Gap, h.GapIn = o.Gap, o.GapIn
	}
}

// String is "0 of 5,454 acknowledged writes lost, longest write gap 5.3 s, 6 faults".
func (h highlights) String() string {
	var parts []string
	if h.Acked > 0 {
		parts = append(parts, fmt.Sprintf("%s of %s acknowledged writes lost", text.Thousands(h.Lost),
			text.Thousands(h.Acked)))
	}
	if h.Gap > 0 {
		parts = append(parts, "longest write gap "+text.Number(h.Gap)+" s")
	}
	if h.AppGap > 0 {
		parts = append(parts, "application without success for "+text.Number(h.AppGap)+" s")
	}
	if h.Faults > 0 {
		parts = append(parts, plural(h.Faults, "fault"))
	}
	return strings.Join(parts, ", ")
}
