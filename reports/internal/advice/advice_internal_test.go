package advice

import (
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/ledger"
	"github.com/unibus/unibus/sut/knownbugs"
)

// failure is one at 10 s of the stream S on three nodes. A step is a fault from 10 s to 18 s, such as
// "kill n1 n2", or something else that the record has.
func failure(version, code, config, consumer, steps string) Failure {
	m := history.Metadata{Target: "S", Config: `{"num_replicas":3` + config + "}"}
	if consumer != "" {
		m.Consumers = []history.ConsumerState{{Config: "{" + consumer + "}"}}
	}
	h := &history.History{Replicas: []history.Replica{{Node: "n1", Target: "A/S"}},
		Events: []history.Event{{Kind: "node", Nodes: []string{"n1", "n2", "n3"}}, history.MetadataEvent("first", m)}}
	f := Failure{Spec: check.Of(check.Availability{Targets: []string{"S"}}), Result: check.Result{Code: code}, At: 10e9,
		Loss: code == check.CodeAckedMissing, Outage: code == check.CodeGapTooLong, History: h, Release: version,
		Sync: "always"}
	events := map[string]history.Event{
		"scale":    history.Change{Stream: "S", Before: "{}", After: m.Config}.Event(),
		"recreate": history.Change{Stream: "O", Kind: history.ChangeCreated}.Event(),
	}
	for step := range strings.SplitSeq(steps, ", ") {
		switch kind, rest, _ := strings.Cut(step, " "); {
		case kind == "sync":
			f.Sync = rest
		case kind == "later":
			f.At = 60e9
		case kind == "gap":
			gap, _ := strconv.ParseFloat(rest, 64)
			f.Result.Figures = []check.Figure{{Name: "longest_gap_s", Value: gap}}
		case kind == "cas":
			h.Ops = []history.Op{{Kind: history.Update, Target: "S"}}
		case rest == "":
			h.Events = append(h.Events, events[kind])
		default:
			h.Events = append(h.Events, faultEvents(kind, strings.Fields(rest))...)
		}
	}
	return f
}

// faultEvents record a fault from 10 s to 18 s. Its label has the names of other faults, which must not count.
func faultEvents(kind string, nodes []string) []history.Event {
	name := "power-failure-wipe " + kind + "[" + strings.Join(nodes, " ") + "]"
	return []history.Event{
		{Kind: "fault", Name: name, Stage: history.StageInForce, At: 10e9, Nodes: nodes},
		{Kind: "fault", Name: name, Stage: history.StageHealing, At: 18e9, Nodes: nodes},
	}
}

const (
	one, memory, queue = `,"num_replicas":1`, `,"storage":"memory"`, `,"retention":"workqueue"`
	lost, gap, killAll = check.CodeAckedMissing, check.CodeGapTooLong, "kill n1 n2 n3"
)

func TestAdviceNeedsItsFacts(t *testing.T) {
	for _, c := range []struct{ code, config, steps, want string }{
		{lost, one + memory, "sync 2m", ""},
		{lost, memory, "kill n1", ""},
		{lost, memory, "kill n1, stop n2", "Give it file storage"},
		{lost, one, "wipe n1", "damaged the only replica"},
		{lost, one, "wipe n2", ""},
		{lost, one, "wipe n1, later", ""},
		{lost, one, "kill n1, sync 2m", ""},
		{lost, "", "wipe n1", ""},
		{lost, "", "wipe n1 n2", "backup"},
		{lost, one + `,"persist_mode":"async"`, "kill n1", "persist_mode"},
		{lost, "", "power-failure n1 n2 n3, sync 2m", "sync_interval"},
		{lost, "", "power-failure n1 n2 n3", ""},
		{lost, "", "power-failure n1, sync 2m", ""},
		{gap, one, "kill n1, gap 9", "three replicas"},
		{gap, "", "kill n2 n3, gap 15", "fewer were up"},
		{gap, "", "kill n2 n3, gap 119", ""},
		{gap, "", "kill n2 n3, gap 9, later", ""},
		{gap, "", "kill n2, gap 7", "election"},
		{gap, "", "kill n2, gap 15", ""},
	} {
		got := failure("v2.15.3", c.code, c.config, "", c.steps).Fix()
		if !strings.Contains(got, c.want) || c.want == "" && got != "" {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}

func TestOnlyTheBugThatFitsIsNamed(t *testing.T) {
	for _, c := range []struct{ bug, version, code, config, consumer, steps string }{
		{"7845", "v2.12.3", "unacked-missing", queue, `"max_deliver":3`, ""},
		{"", "v2.12.3", "unacked-missing", queue, `"max_deliver":-1`, ""},
		{"", "v2.12.3", "duplicated", queue, `"max_deliver":3`, ""},
		{"", "", "unacked-missing", queue, `"max_deliver":3`, ""},
		{"7052", "v2.11.2", "consumer-gone", one + queue, `"inactive_threshold":5`, ""},
		{"", "v2.14.3", gap, `,"max_msgs_per_subject":1`, "", "step-down n1, kill n2 n3, gap 119"},
		{"", "v2.10.22", lost, "", "", "kill n1"},
		{"4320", "v2.9.15", "not-linearizable", "", "", "cas"},
		{"", "v2.14.3", "skipped", `,"sources":[{"name":"P"}]`, "", "recreate"},
	} {
		f, fixed := failure(c.version, c.code, c.config, c.consumer, c.steps), knownbugs.Find(c.bug).FixedIn(c.version)
		got := f.Fix()
		named := strings.Contains(got, "(bug "+c.bug+", fixed in "+fixed) && strings.Count(got, "(bug ") == 1
		if c.bug == "" && got != "" || c.bug != "" && !named {
			t.Errorf("%+v: got %q", c, got)
		}
		f.Release = fixed
		if strings.Contains(f.Fix(), "(bug "+c.bug+",") {
			t.Errorf("%s is named on %s", c.bug, fixed)
		}
	}
}

func TestBugsWithoutAFixAreNamed(t *testing.T) {
	for bug, c := range map[string]struct{ code, config, consumer, steps string }{
		"paced-skip":          {check.CodeNotDelivered, "", `"replay_policy":"original"`, "kill n1"},
		"mirror-unlimited":    {check.CodeOverLimit, `,"mirror":{}`, "", ""},
		"schedule-crash":      {"fired-twice", one + `,"allow_msg_schedules":true`, "", "kill n1"},
		"condition-disk-full": {"not-linearizable", "", "", "cas, disk-full n1"},
	} {
		got := failure("v2.15.3", c.code, c.config, c.consumer, c.steps).Fix()
		if !strings.Contains(got, "(bug "+bug+", no fix is known") {
			t.Errorf("%s: got %q", bug, got)
		}
		if got := failure("v2.15.3", c.code, "", "", "kill n1").Fix(); got != "" {
			t.Errorf("without the features of %s: got %q", bug, got)
		}
	}
}

func TestSymptomsUseKnownWords(t *testing.T) {
	for _, symptom := range knownbugs.Symptoms() {
		for id, more := range symptom.Bugs {
			b := knownbugs.Find(id)
			if len(b.Releases) == 0 {
				t.Errorf("no release has the bug %s", id)
			}
			for _, word := range slices.Concat(b.Needs, more) {
				_, isFeature := knownbugs.Features[word]
				if d, _ := faults.Lookup(word); !isFeature && preconditions[word] == nil && d.Name != word {
					t.Errorf("%s needs %q, which no run has", id, word)
				}
			}
		}
	}
}

func TestALossIsTiedToItsFault(t *testing.T) {
	for _, c := range []struct {
		steps    string
		probe    map[string]any // of the first fault
		missed   float64
		want     string
		suspects int
	}{
		{"damage n1", map[string]any{"n1.size_before": 9.0, "n1.files_of.S": 1.0}, 20, "damaged the only replica", 1},
		{"damage n1", map[string]any{"n1.size_before": 9.0, "n1.files_of.LOGS": 1.0}, 20, "", 0},
		{"damage n1, power-failure n1", map[string]any{"n1.files_of.LOGS": 1.0}, 20, "sync_interval", 1},
		{"damage n1", map[string]any{"n1.size_before": 9.0}, 20, "damaged the only replica", 1}, // as 0.4.0 recorded it
		{"power-failure n1", map[string]any{"n1.dropped_pages": 3.0}, 20, "sync_interval", 1},
		{"power-failure n1", map[string]any{"n1.dropped_pages": 0.0}, 20, "", 0},
		{"wipe n1, power-failure n1", nil, 20, "", 2},
		{"wipe n1", nil, 9, "", 0},
	} {
		f := failure("", lost, one, "", c.steps+", sync 2m")
		f.At, f.History.Events[2].Data = 5e9, c.probe
		f.Result.Figures = []check.Figure{{Name: ledger.FirstMissedKey, Value: c.missed}}
		if got := f.Fix(); !strings.Contains(got, c.want) || c.want == "" && got != "" || len(f.Suspects()) != c.suspects {
			t.Errorf("%+v: got %q, and the suspects %v", c, got, f.Suspects())
		}
	}
}

func TestAMissedKeyIsTiedToTheFaultsSinceItWasLastThere(t *testing.T) {
	for name, c := range map[string]struct { // the nodes are down from 10 s to 18 s
		created, found, missed int64
		tied                   bool
	}{
		"missed during the fault": {1e9, 2e9, 12e9, true},
		"missed after it":         {1e9, 2e9, 30e9, true},
		"missed before it":        {1e9, 2e9, 5e9, false},
		"found after it":          {1e9, 25e9, 30e9, false},
		"created after it":        {20e9, 25e9, 30e9, false},
	} {
		f := failure("", lost, memory, "", killAll)
		f.History.Ops = []history.Op{
			{ID: 1, Kind: history.Create, Key: "k", Value: "v", Outcome: history.OK, Invoke: c.created, Complete: c.created},
			{ID: 2, Kind: history.Get, Key: "k", Value: "v", Outcome: history.OK, Invoke: c.found, Complete: c.found},
			{ID: 3, Kind: history.Get, Key: "k", Outcome: history.OK, Invoke: c.missed, Complete: c.missed},
		}
		f.At, f.Result.Witnesses = c.missed, []check.Witness{{At: c.missed, Ops: []int64{1, 3}}}
		suspected, advised := len(f.Suspects()) > 0, strings.Contains(f.Fix(), "Give it file storage")
		if suspected != c.tied || advised != c.tied {
			t.Errorf("%s: got %q, and the suspects %v", name, f.Fix(), f.Suspects())
		}
	}
}

func TestALaterFaultIsNoEvidenceOfABug(t *testing.T) {
	for at, named := range map[int64]bool{5e9: false, 60e9: true} { // the nodes are killed at 10 s
		f := failure("v2.15.3", check.CodeNotConverged, "", "", "scale, "+killAll)
		f.At = at
		if got := f.Fix(); strings.Contains(got, "(bug scaled,") != named {
			t.Errorf("for a failure at %d s: got %q", at/1e9, got)
		}
	}
}
