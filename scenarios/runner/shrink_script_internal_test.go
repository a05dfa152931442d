package runner

import (
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/internal/plan"
	"github.com/unibus/unibus/scenarios/internal/plan/script"
	"github.com/unibus/unibus/scenarios/internal/run/planfile"
	"github.com/unibus/unibus/sut/cluster/program"
)

// planWithScript returns a plan for an old release. Its stream is in line 1, and its steps begin in line 3.
func planWithScript(t *testing.T, steps ...string) plan.Plan {
	t.Helper()
	path := filepath.Join(t.TempDir(), "chaos.yaml")
	text := "streams: [{name: S, subjects: [s]}]\nscript:\n- " + strings.Join(steps, "\n- ")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	p, err := planfile.Read(path, "nats-server@v2.10.18")
	if err != nil {
		t.Fatal(err)
	}
	return p
}

// A fakeServer decides how a script fails. has reports whether the script still has a line.
type fakeServer func(has func(line int) bool, old bool) (failingWantLines []int, modelFails bool)

func (f fakeServer) run(_ string, p plan.Plan) (result scriptResult, _ error) {
	lines := map[int]bool{}
	for _, step := range p.Script.Steps {
		lines[step.Line] = true
	}
	failing, modelFails := f(func(line int) bool { return lines[line] }, p.Server != program.LatestServer)
	for i, step := range p.Script.Steps {
		if step.HasWant() && slices.Contains(failing, step.Line) {
			result.failedWants = append(result.failedWants, plan.FailedWant{Step: i})
			result.failedClaims = []string{"as-wanted"}
		}
	}
	if modelFails {
		result.failedClaims = append(result.failedClaims, "model-allows")
	}
	result.wantsHold = len(result.failedWants) == 0
	return result, nil
}

func lineIf(condition bool, line int) []int {
	if condition {
		return []int{line}
	}
	return nil
}

func TestShrinkKeepsTheMeaningOfAScript(t *testing.T) {
	const publish, info = "publish: s", "{info: S, want: {messages: 1}}"
	for name, c := range map[string]struct {
		steps  []string
		server fakeServer
		want   []int // lines
	}{
		"another claim fails too, even under the control": {[]string{publish, publish, info},
			func(has func(int) bool, old bool) ([]int, bool) { return lineIf(old || !has(4), 5), true },
			[]int{1, 4, 5}},
		"a later want fails with fewer steps": {[]string{publish, info, info},
			func(has func(int) bool, old bool) ([]int, bool) {
				return append(lineIf(old && has(3), 4), lineIf(old, 5)...), false
			}, []int{1, 3, 4}},
		"without a control, a fault keeps its heal": {
			[]string{"stop: {target: n1, label: x}", publish, info, publish, "heal: x", publish},
			func(func(int) bool, bool) ([]int, bool) { return []int{5}, false },
			[]int{1, 3, 4, 5, 7}},
		"without a control, an async want keeps later steps": {
			[]string{"{publish: s, async: true, want: {seq: 2}}", publish},
			func(func(int) bool, bool) ([]int, bool) { return []int{3}, false },
			[]int{1, 3, 4}},
		"an edit needs the earlier edits whose settings it sends": {
			[]string{"edit-stream: {target: S, set: {max_msgs: 1}}", "edit-stream: {target: S, set: {max_age: 1h}}",
				info},
			func(has func(int) bool, old bool) ([]int, bool) { return lineIf(old && has(4), 5), false },
			[]int{1, 3, 4, 5}},
		"a want that held must not start to fail": {[]string{publish, publish, info},
			func(has func(int) bool, _ bool) ([]int, bool) { return lineIf(!has(3), 5), has(5) },
			[]int{1, 3, 5}},
	} {
		t.Run(name, func(t *testing.T) {
			p := planWithScript(t, c.steps...)
			r := &scriptReducer{whole: p, entries: p.Script.Entries(), tries: 1, out: io.Discard, run: c.server.run}
			if fails, err := r.chooseFailure(); !fails {
				t.Fatalf("the whole script does not fail: %v", err)
			}
			left, err := r.reduce()
			var lines []int
			for _, i := range left {
				lines = append(lines, r.entries[i][0].Line)
			}
			if err != nil || !slices.Equal(lines, c.want) {
				t.Errorf("the lines %v are left (%v), want %v", lines, err, c.want)
			}
		})
	}
}

func TestShrinkKeepsTheSymptomOfAWant(t *testing.T) {
	p := planWithScript(t, "wait: 1s", "wait: 30s", "{info: S, want: {messages: 2}}")
	run := func(_ string, p plan.Plan) (scriptResult, error) {
		if p.Server == program.LatestServer {
			return scriptResult{wantsHold: true}, nil
		}
		failed := plan.FailedWant{Step: len(p.Script.Steps) - 1, Symptom: "error 503 (no responders)"}
		if slices.ContainsFunc(p.Script.Steps, func(s script.Step) bool { return s.Line == 4 }) {
			failed.Symptom = "state.messages is too low"
		}
		return scriptResult{failedClaims: []string{"as-wanted"}, failedWants: []plan.FailedWant{failed}}, nil
	}
	r := &scriptReducer{whole: p, entries: p.Script.Entries(), tries: 1, out: io.Discard, run: run}
	if fails, err := r.chooseFailure(); !fails {
		t.Fatalf("the whole script does not fail: %v", err)
	}
	if left, err := r.reduce(); err != nil || !slices.Equal(left, []int{0, 2, 3}) {
		t.Errorf("the entries %v are left (%v), want the stream, the long wait and the info", left, err)
	}
}

func TestFailedWantsAreReadFromTheHistory(t *testing.T) {
	expectation := func(step, failed float64) history.Event {
		return history.Event{Kind: check.KindMeasured, Name: "the step in line 3",
			Data: map[string]any{"script_step": step, check.FigureFailed: failed, "symptom": "too late"}}
	}
	// All of these steps want the same answer from the same subject.
	read := func(step float64, got string) history.Event {
		return history.Event{Kind: check.KindMeasured, Name: "[$JS.API.STREAM.INFO.S]",
			Data: map[string]any{"script_step": step, "the answer": got, "the wanted one": "1 message"}}
	}
	h := &history.History{Events: []history.Event{
		expectation(1, 0), read(3, "1 message"), read(4, script.NoAnswer), read(5, "2 messages"), expectation(2, 1),
	}}
	want := []plan.FailedWant{
		{Step: 1, Symptom: "too late"}, {Step: 3, Symptom: script.NoAnswer}, {Step: 4, Symptom: "another answer"},
	}
	if got := plan.FailedWants(h); !slices.Equal(got, want) {
		t.Errorf("the steps %v have failed, want %v", got, want)
	}
}
