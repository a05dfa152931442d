package workaround

import (
	"flag"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/unibus/unibus/sut/internal/serverbugs"
)

var update = flag.Bool("update", false, "rewrite the generated part of WORKAROUNDS.md")

// oldest is the server of go.mod.
const oldest = "2.15.3"

func TestTableAgreesWithTheKnownBugs(t *testing.T) {
	t.Parallel()
	for id, w := range table {
		if first, _ := ByName(w.Name); first != ID(id) || w.Bug == "" || w.Harm == "" || w.Kept != "" && w.FixedIn == "" {
			t.Errorf("row %d is incomplete, or repeats a name: %+v", id, w)
		}
		for _, name := range w.BugIDs {
			if bug := serverbugs.Find(name); bug.ID == "" || w.FixedIn != "" && bug.Affects("v"+w.FixedIn) {
				t.Errorf("%s: the bug %s is unknown, or not fixed in %q", w.Name, name, w.FixedIn)
			}
		}
		for _, needed := range w.Needs {
			if n := table[needed]; !n.NeededWith(n.FixedIn) && w.NeededWith(n.FixedIn) {
				t.Errorf("%s needs %s, which is off from %s", w.Name, n.Name, n.FixedIn)
			}
		}
	}
}

func TestAFixTurnsAWorkaroundOff(t *testing.T) {
	t.Parallel()
	for version, want := range map[string]State{oldest: Enabled, "2.15.4-RC.1": Enabled, "2.15.4": NotNeeded,
		"2.15.10": NotNeeded} {
		got := statesFor(version)
		if got[SourceFilter] != want || got[WildcardAllowed] != Enabled || got[AckWait] != Enabled {
			t.Errorf("%s: %v", version, got)
		}
	}
	if len(unguardedBugsIn(oldest)) == 0 || len(unguardedBugsIn(AllFixesVersion)) > 0 {
		t.Errorf("%s lacks %q, and %s lacks %q",
			oldest, unguardedBugsIn(oldest), AllFixesVersion, unguardedBugsIn(AllFixesVersion))
	}
}

func TestSwitchesAndCounters(t *testing.T) {
	t.Parallel()
	for name, refusal := range map[string]string{"ack_wait": "no workaround", "": "no workaround",
		"failed-assignment": "needs failed-assignment", "wildcard-allowed": "cannot disable"} {
		if _, err := New([]string{name}); err == nil || !strings.Contains(err.Error(), refusal) {
			t.Errorf("%q: got %v", name, err)
		}
	}
	s, err := New([]string{"ack-wait", "ack-wait", "source-filter"})
	if err != nil {
		t.Fatal(err)
	}
	if s.CountIfOn(AckWait) || !s.CountIfOn(RemoveAckedJobs) {
		t.Error("the wrong workaround is off")
	}
	if all := s.List(); all[AckWait].State != Disabled || all[AckWait].Actions != 0 || all[RemoveAckedJobs].Actions != 1 {
		t.Errorf("got %+v and %+v", all[AckWait], all[RemoveAckedJobs])
	}
}

func TestPageHasTheTable(t *testing.T) {
	t.Parallel()
	const page = "../../WORKAROUNDS.md"
	have, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}
	at := regexp.MustCompile(`<!-- generated .* -->\n`).FindIndex(have)
	if at == nil {
		t.Fatal("the page has no generated part")
	}
	want := slices.Concat(have[:at[1]], []byte(generated()))
	if *update {
		if err := os.WriteFile(page, want, 0o600); err != nil {
			t.Fatal(err)
		}
	} else if !slices.Equal(have, want) {
		t.Error("WORKAROUNDS.md is outdated; run go test ./sut/membershipd/internal/workaround -update")
	}
}

func generated() string {
	var b strings.Builder
	b.WriteString("\n| name | harm | on plain nats-server | fixed in |\n|---|---|---|---|\n")
	for _, w := range table {
		name, fixed := "`"+w.Name+"`", w.FixedIn
		for _, needed := range w.Needs {
			name += fmt.Sprintf(", needs `%s`", needed)
		}
		if w.Kept != "" {
			fixed += ", but it stays on. " + w.Kept
		}
		if w.Always != "" {
			w.Bug += " You cannot turn it off. " + w.Always
		}
		fmt.Fprintf(&b, "| %s | %s | %s | %s |\n", name, w.Harm, w.Bug, fixed)
	}
	b.WriteString("\n## What an older server lacks\n")
	for _, fixed := range unguarded {
		fmt.Fprintf(&b, "\nnats-server %s fixes these bugs, for which the daemon has no workaround.\n\n- %s\n", fixed.fixedIn,
			strings.Join(fixed.bugs, "\n- "))
	}
	return b.String()
}
