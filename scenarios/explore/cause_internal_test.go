package explore

import (
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/experiment"
	"github.com/unibus/unibus/sut/cluster/simulation"
)

func judged(t *testing.T, ev reports.Evidence, logs map[string]string, events ...history.Event) (r Result) {
	t.Helper()
	if err := r.judgeRecord(ev, &history.History{Events: events}, nodeLogs{simulation.Epoch, logs}); err != nil {
		t.Fatal(err)
	}
	return r
}

var converges = reports.Evidence{Claims: []reports.Claim{engine.Claim("converged", "", check.Converged{Buckets: -1})}}

// stalled is a run that has given up after a minute. The log is that of n1.
func stalled(t *testing.T, wait history.Convergence, log string, ready ...string) Result {
	t.Helper()
	wait.Seconds, wait.Ready = 60, ready
	e := history.ConvergedEvent("after the faults", wait)
	e.At = int64(time.Minute)
	return judged(t, converges, map[string]string{"n1": log, "n2": "", "n3": ""}, e)
}

var notReady = history.Convergence{Unmet: "node-not-ready", Why: "2 of 3 nodes are ready"}

// streamStall is a wait that ended because of a stream.
func streamStall(stream, unmet, why string) history.Convergence {
	return history.Convergence{Unmet: unmet, Stream: stream, Why: stream + ": " + why}
}

// Each group is one cause, and no two groups are the same.
func TestCauses(t *testing.T) {
	const wrn = "[3] 2030/01/01 00:00:11.952202 [WRN] "
	noneReady := history.Convergence{Unmet: notReady.Unmet, Why: "0 of 3 nodes are ready"}
	ofStream := func(stream, unmet, why string) Result { return stalled(t, streamStall(stream, unmet, why), "") }
	groups := [][]Result{
		{
			ofStream("BUS/A", "lacks-last", "the replica on n2 lacks the last messages that n1 has (n2 has 8 in 1..8)"),
			ofStream("BUS/A", "lacks-last", "the replica on n1 lacks the last messages that n3 has (n1 has none)"),
		},
		{ofStream("BUS/A", "lacks-old", "the replica on n2 lacks old messages that n1 still has (n2 has 6 in 4..9)")},
		{ofStream("BUS/S1", "leaderless", "has no leader")},
		{ofStream("BUS/S2", "leaderless", "has no leader")},
		{
			ofStream("BUS/TEMP-0-0", "replica-missing", "has 2 replicas"),
			ofStream("BUS/TEMP-1-12", "replica-missing", "has 1 replica"),
		},
		{
			stalled(t, notReady, ""), stalled(t, noneReady, wrn+"Waiting for routing to be established..."),
			stalled(t, notReady, wrn+"of a node that is ready", "n1", "n2"),
			stalled(t, notReady, "[3] 2030/01/01 00:01:11.000000 [ERR] after the wait"),
		},
		{
			stalled(t, notReady, wrn+`Missing stream checksum file "/data/jetstream/BUS/streams/TEMP-0-0/meta.sum"`),
			stalled(t, notReady, wrn+"earlier\n"+wrn+`Missing stream checksum file "/data/jetstream/BUS/streams/B/meta.sum"`),
		},
		{
			stalled(t, notReady, wrn+"RAFT [fjFyEjc1 - S-R3F-rcULHn2w] Peer yrzKKRBu of C-R3F-abcdefgh lags 3.2s at 17"),
			stalled(t, notReady, wrn+"RAFT [44jzkV9D - _meta_] Peer 44jzkV9D of C-R1M-ZRkUI5E8 lags 17µs at 40000"),
		},
		{
			stalled(t, notReady, `time=2030-01-01T00:00:14.034Z level=WARN msg="no start" node=n1 why="10.0.0.1:6222"`),
			stalled(t, notReady, `time=2030-01-01T00:00:24.1Z level=ERROR msg="no start" node=n2 why="10.0.0.2:4222"`),
		},
	}
	var s Summary
	for i, group := range groups {
		for j, r := range group {
			if found := s.Count(r); (len(found) == 1) != (j == 0) {
				t.Errorf("run %d of group %d has the cause %q, and the new findings %v", j, i, r.Cause(r.Failed[0]), found)
			}
			first := Setup{}.Finding(group[0], group[0].Failed[0])
			other := groups[(i+1)%len(groups)][0]
			if r.Same(first) == nil || other.Same(first) != nil || other.Same(Finding{Failure: first.Failure}) == nil {
				t.Errorf("run %d of group %d: Same does not follow the cause %q", j, i, first.Cause)
			}
		}
		if c := s.Causes[len(s.Causes)-1]; c.Runs != len(group) {
			t.Errorf("group %d of %d runs is counted as %+v", i, len(group), c)
		}
	}
	if s.Findings() != len(groups) || s.Failed["converged-not-converged"] != s.Runs {
		t.Errorf("got %#v", s)
	}
}

// Neither an error of the harness nor a failed assertion hides another failure.
func TestEveryFailureIsKept(t *testing.T) {
	assertion := func(name, node string) history.Event {
		return history.Event{Kind: check.KindAssertion, Name: name, Nodes: []string{node}}
	}
	ev := reports.Evidence{Errors: []string{"read stores: no"},
		Claims: append([]reports.Claim{engine.Claim("assertions-hold", "", check.Assertions{})}, converges.Claims...)}
	r := judged(t, ev, nil, assertion("lost", "n1"), assertion("lost", "n2"), assertion("reset", "n1"),
		history.ConvergedEvent("at the end", history.Convergence{}))
	var s Summary
	if found := s.Count(r); len(found) != 4 || s.Failed["assertions-hold-assertion-failed"] != 1 {
		t.Errorf("got the findings %+v, and the counts %v", found, s.Failed)
	}
}

func TestWhatWasNotJudgedIsNamed(t *testing.T) {
	ev := converges
	ev.NotExamined = []string{"The mirror M has no claim."}
	r := judged(t, ev, nil, history.Event{Kind: "note", Name: "scenario stopped early", Detail: "n2 refuses"})
	r.Run.Steps = []engine.StepSpec{stepOn("n1", "kill", 0, 0), stepOn("n1", "wipe", 0, 0)}
	r.notTaken = []string{"wipe"}
	s := Summary{NotTried: tried([]string{"kill", "wipe"}, nil)}
	s.Count(r)
	s.Count(Result{})
	if !strings.HasSuffix(s.String(), "0 findings, 1 run inconclusive") ||
		s.NotJudged["converged: too-few-events"] != 1 ||
		s.NotJudged["stopped early: NODE refuses"] != 1 || !reflect.DeepEqual(s.NotTried, []string{"fault wipe"}) ||
		s.NotTaken["wipe"] != 1 || !reflect.DeepEqual(s.Notes, []string{"not checked: The mirror M has no claim."}) {
		t.Errorf("got %#v", s)
	}
}

// Two shards have found three causes with one name.
func TestEachCauseHasItsFile(t *testing.T) {
	var dirs []string
	for i, causes := range [][]string{{"a", "b"}, {"c", "a"}} {
		dir, s := t.TempDir(), Summary{Shard: i + 1, Shards: 2, Failed: map[string]int{"x-y": 2}}
		for _, cause := range causes {
			f := Finding{Format: FindingFormat, Failure: Failure{Claim: "x", Code: "y"}, Cause: cause,
				Identity: &Identity{Facts: cause}, Run: Run{Reseeds: []Reseed{{}}}}
			file, err := f.Save(dir)
			if again, _ := f.Save(dir); err != nil || again != file {
				t.Fatalf("the finding is saved as %s and as %s (%v)", file, again, err)
			}
			s.Causes = append(s.Causes, Cause{Name: f.Name(), Text: cause, Identity: f.Identity, Runs: 1,
				File: filepath.Base(file)})
		}
		if err := s.Write(dir); err != nil {
			t.Fatal(err)
		}
		dirs = append(dirs, dir)
	}
	s, found, err := Merge(dirs)
	if err != nil || len(found) != 3 || s.Findings() != 3 || s.Causes[0].Runs != 2 {
		t.Errorf("got %#v and %+v (%v)", s, found, err)
	}
}

func TestUnusedKeysAreNamed(t *testing.T) {
	dir := t.TempDir()
	for name, content := range map[string]string{"nats.conf": "leafnodes { port: 7422 }", "chaos.yaml": `
app: {run: "false"}
name: other
seed: 3
cluster: {config: nats.conf}
load: [{do: publish, to: A}]
faults: [{fault: kill}]
random: {for: 5s}
checks: {lost_messages: any, recovery: 5s, longest_write_gap: 1s, longest_app_gap: 1s}`} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	s := Setup{Target: Target{Experiment: filepath.Join(dir, "chaos.yaml")}}
	if _, err := Explore(t.Context(), s, Options{}); err == nil || !strings.Contains(err.Error(), "--backend process") {
		t.Errorf("with an application: %v", err)
	}
	x, err := experiment.Read(s.Experiment)
	if err != nil {
		t.Fatal(err)
	}
	notes := strings.Join(notesOn(*x), "\n")
	for want := range strings.FieldsSeq("leafnodes 'name' 'seed' 'rate' 'faults' 'random' 'checks.recovery' " +
		"'checks.longest_write_gap' 'checks.longest_app_gap'") {
		if !strings.Contains(notes, want) {
			t.Errorf("no note has %s:\n%s", want, notes)
		}
	}
	if strings.Contains(notes, "lost_messages") || strings.Contains(notes, "'load'") {
		t.Errorf("a note names a key that is used:\n%s", notes)
	}
}
