package regressions

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/enginetest"
	"github.com/unibus/unibus/sut/cluster"
)

// eventsOf makes the output of 'go test -json' from a list of "TIME ACTION [TEST]".
func eventsOf(t *testing.T, origin time.Time, list string) *strings.Reader {
	var out string
	for event := range strings.SplitSeq(list, ", ") {
		words := append(strings.Fields(event), "")
		after, err := time.ParseDuration(words[0])
		must(t, err)
		out += fmt.Sprintf(`{"Time":%q,"Package":"p","Action":%q,"Test":%q,"Output":%q}`,
			origin.Add(after).Format(time.RFC3339Nano), words[1], words[2], map[string]string{"output": "FAIL\n"}[words[1]])
	}
	return strings.NewReader(out)
}

// The machine stalls from the tenth minute to the twentieth.
func TestAStallExplainsOnlyTestsThatMayHaveRunOutOfTime(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	const end = ", 14m output, 14m fail"
	stalls := history.Stalls{CPU: [][2]int64{{int64(10 * time.Minute), int64(20 * time.Minute)}}}
	for name, c := range map[string]struct {
		events  string
		stalled bool
	}{
		"in the stall":      {"0s start, 11m run A, 13m fail A" + end, true},
		"after its turn":    {"0s start, 0s run A, 11m cont A, 13m fail A" + end, true},
		"mostly before":     {"0s start, 7m run A, 11m fail A" + end, false},
		"at once":           {"0s start, 11m run A, 11m0.1s fail A" + end, false},
		"a subtest at once": {"0s start, 11m run A, 12m run A/b, 12m fail A/b, 13m fail A" + end, false},
		"another before":    {"0s start, 1m run B, 3m fail B, 11m run A, 13m fail A" + end, false},
		"a crash":           {"10m start, 11m run A, 13m fail A, 13m fail", false},
		"no test":           {"10m start, 11m run A, 13m pass A" + end, false},
		"a slow package":    {"5m start, 5m run A, 6m pass A, 6m run B, 20m fail", true},
		"a package hangs":   {"0s start, 5m run A, 6m pass A, 6m run B, 15m fail", false},
	} {
		run := testRun{entries: []testEntry{{Entry{"a", "It holds."}, test{"p", "A"}}}}
		s := run.scenario()
		s.Steps = func(*engine.Plan) []engine.Step {
			return []engine.Step{engine.Do("read", func(_ context.Context, r *engine.Run) error {
				r.Measure(sourcePrefix+r.Build.Digest, "", map[string]any{changed: false})
				r.Rec.Event(stalls.Events()[0])
				return readResults(eventsOf(t, time.Now(), c.events), func(p packageResult) error { return run.record(r, p) })
			})}
		}
		got := enginetest.Execute(t.Context(), t, s, &enginetest.Backend{T: t},
			func(set *engine.Settings) { set.Build.Kind = cluster.Membershipd })
		if got.Stalled() != c.stalled || (got.Status == reports.StatusFail) == c.stalled {
			t.Errorf("%s: %s: %s", name, got.Status, got.Why)
		}
	}
}
