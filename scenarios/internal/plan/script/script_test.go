package script_test

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/plan/script"
	"github.com/unibus/unibus/sut/cluster"
)

// record makes a history with one request each second, of subjects, bodies and answers in turn.
func record(words ...string) *history.History {
	h := &history.History{}
	h.Start = time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	for r := range slices.Chunk(words, 3) {
		at := int64(len(h.Ops)+1) * int64(time.Second)
		h.Ops = append(h.Ops, history.Op{ID: int64(len(h.Ops) + 1), Kind: history.Sent, Key: r[0], Invoke: at, Complete: at,
			Outcome: history.OK, Wire: &history.Wire{Message: history.Message{Data: r[1]},
				Answers: []history.Message{{Data: r[2]}}}})
	}
	return h
}

func wantLines(t *testing.T, s script.Script, want ...string) {
	t.Helper()
	var got []string
	for _, step := range s.Steps {
		got = append(got, s.Describe(step))
	}
	if !slices.Equal(got, want) {
		t.Errorf("the script is\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

func pause(at time.Duration) []engine.StepSpec {
	return []engine.StepSpec{{Verb: "pause", Target: faults.Target{Nodes: []cluster.NodeID{"n2"}},
		At: new(faults.Duration(at)), For: faults.Duration(time.Second)}}
}

func TestLift(t *testing.T) {
	h := record("$JS.API.STREAM.CREATE.S", `{"name":"S","subjects":["s.\u003e"],"max_age":0}`, `{}`,
		"$JS.API.DIRECT.GET.S", `{"start_time":"2026-01-01T00:00:00.5Z"}`, ``,
		"$JS.ACK.S.C.1.7.3.1767225600000000000.0", "-NAK", "")
	h.Ops[1].Complete += int64(2 * time.Second)
	for _, name := range []string{"stopped with SIGTERM", "started"} {
		h.Events = append(h.Events, history.Event{At: h.Ops[2].Invoke, Kind: "node", Name: name, Nodes: []string{"n1"}})
	}
	s := script.FromHistory(h, pause(0), int64(time.Second))
	wantLines(t, s, "STREAM.CREATE S (subjects: [s.>])", "pause on n2", "wait 1s",
		"DIRECT.GET S (start_time: {now-1.5s}) &", "heal pause on n2", "wait 1s", "-NAK S/C message 7", "stop on n1",
		"heal stop on n1")
	if err := s.Check(cluster.Single(3, 0)); err != nil {
		t.Error(err)
	}
}

func TestLiftEndsAPauseBeforeAStop(t *testing.T) {
	both := append(pause(0), pause(time.Second/4)...)
	both[1].Verb = "stop"
	wantLines(t, script.FromHistory(record("s", "", ""), both, int64(time.Second)),
		"publish s", "pause on n2", "wait 250ms",
		"heal pause on n2", "stop on n2", "wait 1s", "heal stop on n2")
}

func TestGuessesKeepOriginsAndDropRefusals(t *testing.T) {
	const create = "$JS.API.STREAM.CREATE."
	s := script.FromHistory(record(create+"OTHER", `{}`, `{}`, create+"A", `{}`, `{}`,
		create+"B", `{"sources":[{"name":"A"}]}`, `{}`,
		create+"C", `{"mirror":{"name":"B","opt_start_time":"2026-01-01T00:00:05Z"}}`, `{}`,
		"$JS.API.STREAM.PURGE.C", ``, `{"error":{"err_code":10008}}`), nil, 0)
	wantLines(t, script.Script{Steps: s.Simplifications("C", 0)[0]}, "STREAM.CREATE A", "wait 1s",
		"STREAM.CREATE B (sources: [{name:A}])", "wait 1s", "STREAM.CREATE C (mirror: {name:B,opt_start_time:{now+1s}})",
		"wait 1s", "kill on all and recover")
}

// The made-up bug: a compressed stream fails when its message "m17" is deleted.
func TestShrinkFollowsSequences(t *testing.T) {
	words := []string{"$JS.API.STREAM.CREATE.T", `{"subjects":["t"]}`, `{}`,
		"$JS.API.STREAM.CREATE.S", `{"subjects":["s"],"compression":"s2","max_msgs":99}`, `{}`}
	for seq := 1; seq <= 30; seq++ {
		ack := fmt.Sprintf(`{"seq":%d}`, seq)
		words = append(words, "t", "other", ack, "s", fmt.Sprint("m", seq), ack, "$JS.API.STREAM.MSG.DELETE.S", ack, `{}`)
	}
	small, err := script.Shrink(script.FromHistory(record(words...), pause(time.Minute), 0).Steps, 1,
		func(steps []script.Step, _ ...[]script.Step) ([]script.Step, error) {
			var stored []string
			compressed := false
			for _, s := range steps {
				compressed = compressed || strings.Contains(s.Data, "s2")
				if s.Subject == "s" {
					stored = append(stored, s.Data)
				}
				if i := slices.Index(stored, "m17"); compressed && i >= 0 && s.Data == fmt.Sprintf(`{"seq":%d}`, i+1) {
					return steps, nil
				}
			}
			return nil, nil
		})
	if err != nil {
		t.Fatal(err)
	}
	wantLines(t, script.Script{Steps: small}.Unanswered(), "STREAM.CREATE S (compression: s2, subjects: [s])", "publish s",
		"STREAM.MSG.DELETE S (seq: 1)")
}

// The made-up bug: a stream fails beyond its limit.
func TestShrinkLowersALimit(t *testing.T) {
	words := append([]string{"$JS.API.STREAM.CREATE.S", `{"subjects":["s"],"max_msgs":20}`, `{}`},
		slices.Repeat([]string{"s", "", ""}, 30)...)
	small, err := script.Shrink(script.FromHistory(record(words...), nil, 0).Steps, 1,
		func(steps []script.Step, _ ...[]script.Step) ([]script.Step, error) {
			var stream struct {
				Limit int `json:"max_msgs"`
			}
			_ = json.Unmarshal([]byte(steps[0].Data), &stream) // or it has none
			published := slices.DeleteFunc(slices.Clone(steps), func(s script.Step) bool { return s.Subject != "s" })
			if stream.Limit == 0 || len(published) <= stream.Limit {
				return nil, nil
			}
			return steps, nil
		})
	if err != nil {
		t.Fatal(err)
	}
	wantLines(t, script.Script{Steps: small}, "STREAM.CREATE S (max_msgs: 1, subjects: [s])", "publish s", "publish s")
}

func TestShapeIgnoresNamesAndValues(t *testing.T) {
	shape := func(stream, config string) string {
		return script.FromHistory(record("$JS.API.STREAM.CREATE."+stream, config, `{}`), pause(time.Minute), 0).Fingerprint()
	}
	if one := shape("S1", `{"max_msgs":1}`); one != shape("S2", `{"max_msgs":3}`) || one == shape("S1", `{"max_age":1}`) {
		t.Errorf("the shape is %q", one)
	}
}

func TestCheck(t *testing.T) {
	for want, text := range map[string]string{
		"1 to 20000 steps": `[]`,
		"unknown kind":     `[{"do":"sing"}]`,
		"no node":          `[{"do":"request","subject":"s","node":"n7"}]`,
		"padding":          `[{"do":"request","subject":"s","padding":-1}]`,
		"a wait must be":   `[{"do":"wait","for":"24h"}]`,
		"a known fault":    `[{"do":"fault","fault":{"verb":"sing","label":"a"}}]`,
		"wait and heal":    `[{"do":"fault","fault":{"verb":"kill","label":"a","for":"1s"}}]`,
		"is active":        `[{"do":"heal","fault":{"label":"a"}}]`,
	} {
		var s script.Script
		if err := json.Unmarshal([]byte(text), &s.Steps); err != nil {
			t.Fatal(err)
		}
		if err := s.Check(cluster.Single(3, 0)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", text, err, want)
		}
	}
}
