package runner

import (
	"encoding/json"
	"fmt"
	"net"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/unibus/unibus/scenarios/engine"
)

// example is the progress of a run with two scenarios.
var example = []engine.Progress{
	{Scenario: "node-kill", Phase: "load", Ops: 0},
	{Scenario: "node-kill", Phase: "hold", Fault: "kill-1", Ops: 100, OK: 98},
	{Scenario: "cold-start", Phase: "load"},
	{Scenario: "node-kill", Phase: "hold", Done: "pass", Why: "All is well."},
	{Scenario: "cold-start", Phase: "hold", Done: "inconclusive", Why: "It did too little."},
}

var exampleList = []engine.Scenario{{Name: "node-kill", Seconds: 60}, {Name: "cold-start", Seconds: 30}}

// TestDisplayInFile: a log has one line for each finished scenario.
func TestDisplayInFile(t *testing.T) {
	var out growingOutput
	d := newDisplay(&out, false, time.Now().Add(-83*time.Second), exampleList)
	for _, p := range example {
		d.show(p)
	}
	d.close()
	want := "   1:23  node-kill           PASS  All is well.\n" +
		"   1:23  cold-start          INCONCLUSIVE  It did too little.\n"
	if got := out.String(); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestLogSaysOnceThatTheRunWaits(t *testing.T) {
	var out growingOutput
	d := newDisplay(&out, false, time.Now(), exampleList[:1])
	for range 2 {
		d.show(engine.Progress{Scenario: "node-kill", Phase: "queued: busy"})
	}
	if got := out.String()[len("   0:00  "):]; got != "node-kill           queued: busy\n" {
		t.Errorf("got %q", got)
	}
}

func TestLogNamesEachLongWaitOnce(t *testing.T) {
	var out growingOutput
	d := newDisplay(&out, false, time.Now(), exampleList[:1])
	for phase, seconds := range map[string]int{"short": 3, "one": 9, "two": 9} {
		for waited := range seconds {
			d.show(engine.Progress{Scenario: "node-kill", Phase: phase, WaitsFor: "a leader",
				WaitedSeconds: float64(waited), LimitSeconds: 60})
		}
	}
	got := out.String()
	if strings.Count(got, "waiting 5 s (timeout 60 s) for a leader") != 2 || strings.Count(got, "\n") != 2 {
		t.Errorf("got %q", got)
	}
}

func TestLogIsNeverSilentForLong(t *testing.T) {
	for phase, want := range map[string]string{"hold": "0 of 2 finished\n", "queued: busy": "queued: busy\n"} {
		var out growingOutput
		d := newDisplay(&out, false, time.Now(), exampleList)
		d.printed = time.Now().Add(-longestSilence)
		for range 2 {
			d.show(engine.Progress{Scenario: "node-kill", Phase: phase})
		}
		if got := out.String(); !strings.HasSuffix(got, want) || strings.Count(got, "\n") != 1 {
			t.Errorf("got %q, want one line with %q", got, want)
		}
	}
}

// TestDisplayOnTerminal reads the screen at each step: finished scenarios above, running ones
// below.
func TestDisplayOnTerminal(t *testing.T) {
	var out growingOutput
	d := newDisplay(&out, false, time.Now(), exampleList)
	d.size = func() (int, int) { return 45, 24 }
	want := []string{
		"0 of 2 finished\n  node-kill           load\n",
		"0 of 2 finished\n  node-kill           hold  [active: kill-1]\n", // as wide as the terminal
		"0 of 2 finished\n  node-kill           hold  [active: kill-1]\n  cold-start          load\n",
		"   0:00  node-kill           PASS  All is well.\n1 of 2 finished\n  cold-start          load\n",
		"   0:00  node-kill           PASS  All is well.\n   0:00  cold-start          INCONCLUSIVE  It did too little.\n",
	}
	for i, p := range example {
		d.drawnAt = time.Time{}
		d.show(p)
		if got := screen(out.String()); got != want[i] {
			t.Errorf("after %d: got\n%s\nwant\n%s", i+1, got, want[i])
		}
	}
}

var erase = regexp.MustCompile("\r\x1b\\[([0-9]+)A\x1b\\[J")

// screen is what a terminal shows after this output.
func screen(out string) string {
	for {
		at := erase.FindStringSubmatchIndex(out)
		if at == nil {
			return out
		}
		n, err := strconv.Atoi(out[at[2]:at[3]])
		if err != nil {
			return out
		}
		above := strings.SplitAfter(out[:at[0]], "\n")
		out = strings.Join(above[:len(above)-1-n], "") + out[at[1]:]
	}
}

func TestTimeLeft(t *testing.T) {
	list := []engine.Scenario{{Name: "tests", Load: engine.Exclusive, Seconds: 300}}
	for i := range 60 {
		list = append(list, engine.Scenario{Name: strconv.Itoa(i), Seconds: 60})
	}
	e, now := newEstimate(list, 2, 2, false), time.Now()
	play := func(s engine.Scenario, took time.Duration) {
		e.observe(engine.Progress{Scenario: s.Name}, now)
		now = now.Add(took)
		e.observe(engine.Progress{Scenario: s.Name, Done: "pass"}, now)
	}
	want := func(when string, left time.Duration) {
		if got := e.remaining().Round(time.Second); got != left {
			t.Errorf("%s: %v left, want %v", when, got, left)
		}
	}
	want("two at a time, and one alone", 35*time.Minute)
	e.observe(engine.Progress{Scenario: "0", Phase: "queued: another must run alone"}, now)
	play(list[0], time.Hour)
	want("one that runs alone says nothing of the pace", 30*time.Minute)
	for _, s := range list[1:31] {
		play(s, time.Minute)
	}
	want("on a machine of half the speed", 24*time.Minute)
}

func TestAFailureNamesItsReportAtOnce(t *testing.T) {
	for _, failFast := range []bool{false, true} {
		var out growingOutput
		s, interrupted := sessionOf(t, "node-kill,cold-start"), false
		s.out, s.opts.FailFast, s.interrupt = &out, failFast, func(error) { interrupted = true }
		s.display().show(engine.Progress{Scenario: "node-kill", Done: "fail", Why: "A write is lost."})
		want := "A write is lost.\n         report: " + filepath.Join(s.opts.Out, "node-kill", "report.html")
		if !strings.Contains(out.String(), want) || interrupted != failFast {
			t.Errorf("with fail-fast %t, interrupted is %t: %s", failFast, interrupted, out.String())
		}
	}
}

func TestAnAcceptedCostDoesNotEndTheRun(t *testing.T) {
	for scenario, want := range map[string]bool{costScenario: false, "node-kill": true} {
		s, interrupted := sessionOf(t, scenario), false
		s.out, s.interrupt = &growingOutput{}, func(error) { interrupted = true }
		s.opts.FailFast, s.opts.mayFail = true, costScenario
		s.display().show(engine.Progress{Scenario: scenario, Done: "fail"})
		if interrupted != want {
			t.Errorf("after a failure of %s, interrupted is %t", scenario, interrupted)
		}
	}
}

// TestListen: several processes write at once, one of them rubbish, and one goes away in the middle
// of a line.
func TestListen(t *testing.T) {
	var out growingOutput
	d := newDisplay(&out, true, time.Now(), nil)
	path := filepath.Join(t.TempDir(), "s")
	stop, err := d.listen(path)
	if err != nil {
		t.Fatal(err)
	}
	send := func(text string) {
		c, err := net.Dial("unix", path)
		if err != nil {
			t.Error(err)
			return
		}
		if _, err := fmt.Fprint(c, text); err != nil {
			t.Error(err)
		}
		if err := c.Close(); err != nil {
			t.Error(err)
		}
	}
	send(`{"scenario":"a","phase":"one"}` + "\nrubbish\n" + `{"scenario":"a","phase":"two"}` + "\n")
	send(`{"scenario":"b","phase":"one"}` + "\n" + `{"scenario":"b","pha`)
	eventually(t, time.Minute, "three lines", func() bool { return strings.Count(out.String(), "\n") == 3 })
	for line := range strings.Lines(out.String()) {
		var p engine.Progress
		if err := json.Unmarshal([]byte(line), &p); err != nil || p.Scenario == "" || p.Phase == "" {
			t.Errorf("line %q: %v", line, err)
		}
	}
	stop()
	if _, err := net.Dial("unix", path); err == nil {
		t.Error("the socket is still open")
	}
	if _, err := d.listen(filepath.Join(path, "below", "a", "file")); err == nil {
		t.Error("no error for a socket that cannot be")
	}
}
