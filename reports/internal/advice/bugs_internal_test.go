package advice

import (
	"slices"
	"strings"
	"testing"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/semantics"
	"github.com/unibus/unibus/sut/knownbugs"
)

// evidence is the least that shows a bug. The first three fields are those of [failure].
type evidence struct {
	config, consumer, steps string
	more                    func(*history.History)
}

// trackRecord has the evidence for each bug of the track record that has a symptom.
var trackRecord = map[string]evidence{
	"6888":          {more: killAndStartAll},
	"forgotten":     {steps: "kill n1"},
	"4320":          {steps: "cas"},
	"5644":          {steps: "cas, kill n1"},
	"5840":          {config: one, steps: "cas"},
	"7549-flip":     {more: damage(filesOf+"S", 100)},
	"7549-truncate": {more: damage(filesOf+"S", 50)},
	"7556":          {more: damage(sharedFiles, 100)},
	"7564":          {steps: "power-failure n1 n2 n3, sync 2m"},
	"7567":          {steps: "kill n1, power-failure n3, sync 2m"},
	"3272":          {config: queue, steps: "sync 2m", more: killAndStartAll},
	"8036":          {steps: "power-failure n1, sync 2m"},
	"7594":          {steps: "pause n1"},
	"edited":        {steps: "scale, " + killAll},
	"scaled":        {steps: "scale", more: killAndStartAll},
	"6753":          {config: `,"first_seq":9`, steps: "restart n1"},
	"fsync-restart": {steps: "fsync-error n1, power-failure n1"},
	"clock-age":     {config: `,"max_age":9`, steps: "clock-forward n1"},
	"6766":          {steps: "push-account n1"},
	"7760":          {config: `,"retention":"interest"`, consumer: `"filter_subjects":["a","b"]`, steps: "refilter"},
	"8316":          {steps: "leaf"},
	"6894":          {steps: "sites"},
	"8346":          {config: `,"sources":[{"name":"O"}]`, steps: "recreate"},
	"8423":          {config: queue + `,"allow_msg_schedules":true`},
	"5865":          {config: one + `,"mirror":{}`},
	"6759":          {config: `,"mirror":{"subject_transforms":[{}]}`},
	"8003":          {steps: "scale"},
	"8431":          {config: queue, consumer: `"ack_policy":"flow_control","filter_subject":"a"`},
	"lame-duck":     {steps: "lame-duck n1"},

	"catch-up": {steps: "isolate n1", more: func(h *history.History) {
		h.Replicas = []history.Replica{{Node: "n1", Target: "A/S", Last: 5}, {Node: "n2", Target: "A/S", Last: 9}}
	}},
	"expected-id": {more: func(h *history.History) {
		h.Ops = []history.Op{{Target: "S", Outcome: history.Failed, Err: wrongLastID}}
	}},
	"8630": {config: `,"sources":[{"external":{"deliver":"d"}}]`, more: func(h *history.History) {
		m, _ := h.Events[1].Metadata()
		m.Bytes = flowWindow
		h.Events = append(h.Events, history.MetadataEvent("last", m))
	}},
}

// killAndStartAll records the steps kill-all and start, which are no faults.
func killAndStartAll(h *history.History) {
	h.Ops = append(h.Ops, history.Op{Invoke: 1e9})
	for _, name := range []string{semantics.NodeKilled, semantics.NodeStarted} {
		for _, node := range []string{"n1", "n2", "n3"} {
			h.Events = append(h.Events, history.Event{At: 5e9, Kind: "node", Name: name, Nodes: []string{node}})
		}
	}
}

// damage records what became of a file of 100 bytes.
func damage(owner string, size float64) func(*history.History) {
	return func(h *history.History) {
		h.Events = append(h.Events, history.Event{At: 5e9, Kind: "fault", Name: "x damage[n1]", Nodes: []string{"n1"},
			Stage: history.StageInForce, Data: map[string]any{"n1." + owner: 1.0, "n1.size_before": 100.0, "n1.size": size}})
	}
}

func (e evidence) named(release, code string) string {
	f := failure(release, code, e.config, e.consumer, e.steps)
	if e.more != nil {
		e.more(f.History)
	}
	return f.likelyBugs(f.streams())
}

// lesser returns the evidence without each of its parts in turn.
func (e evidence) lesser() (all []evidence) {
	if e.config != "" {
		all = append(all, evidence{"", e.consumer, e.steps, e.more})
	}
	if e.consumer != "" {
		all = append(all, evidence{e.config, "", e.steps, e.more})
	}
	if e.more != nil {
		all = append(all, evidence{e.config, e.consumer, e.steps, nil})
	}
	steps := strings.Split(e.steps, ", ")
	for i := 0; e.steps != "" && i < len(steps); i++ {
		rest := strings.Join(slices.Concat(steps[:i], steps[i+1:]), ", ")
		all = append(all, evidence{e.config, e.consumer, rest, e.more})
	}
	return all
}

func TestTrackRecordIsNamedByReleaseAndEvidence(t *testing.T) {
	for _, symptom := range knownbugs.Symptoms() {
		for id := range symptom.Bugs {
			b := knownbugs.Find(id)
			for _, release := range b.Shown {
				for _, code := range symptom.Codes {
					checkNaming(t, b, release, code)
				}
			}
		}
	}
}

func checkNaming(t *testing.T, b knownbugs.Bug, release, code string) {
	t.Helper()
	e, name := trackRecord[b.ID], "(bug "+b.ID+","
	if got := e.named(release, code); !strings.Contains(got, name) || strings.Count(got, "(bug ") != 1 {
		t.Errorf("%s on %s with the evidence of %s: got %q", code, release, b.ID, got)
	}
	for _, other := range append([]string{"", "v2.8.4", b.FixedIn(release)}, b.Clean...) {
		if strings.Contains(e.named(other, code), name) {
			t.Errorf("%s is named on %q", b.ID, other)
		}
	}
	if strings.Contains(e.named(release, "reordered"), name) {
		t.Errorf("%s is named for another failure", b.ID)
	}
	for _, less := range e.lesser() {
		if strings.Contains(less.named(release, code), name) {
			t.Errorf("%s is named for %s with only %+v", b.ID, code, less)
		}
	}
}

func TestOnlyRestartsUnderLoadAreEvidence(t *testing.T) {
	for name, change := range map[string]func(*history.History){
		"while the cluster forms": func(h *history.History) { h.Ops[0].Invoke = 6e9 },
		"at the end of the run":   func(h *history.History) { h.Events = h.Events[:len(h.Events)-3] },
	} {
		e := evidence{more: func(h *history.History) { killAndStartAll(h); change(h) }}
		if got := e.named("v2.10.22", "stream-gone"); got != "" {
			t.Errorf("kills %s: got %q", name, got)
		}
	}
}
