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

var update = flag.Bool("update", false, "rewrite the workaround tables in docs/known-bugs.md")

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

func TestKnownBugsPageHasTheWorkarounds(t *testing.T) {
	t.Parallel()
	const page = "../../../../docs/known-bugs.md"
	have, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}
	want := have
	for name, content := range map[string]string{"workarounds": workaroundTable(), "unguarded": unguardedList()} {
		begin, end := "<!-- generated: "+name+" -->\n", "<!-- end -->"
		part := regexp.MustCompile("(?s)" + begin + ".*?" + end)
		if !part.Match(want) {
			t.Fatalf("docs/known-bugs.md lacks the part %s", begin)
		}
		want = part.ReplaceAllLiteral(want, []byte(begin+"\n"+content+"\n"+end))
	}
	if *update {
		if err := os.WriteFile(page, want, 0o600); err != nil {
			t.Fatal(err)
		}
	} else if !slices.Equal(have, want) {
		t.Error("docs/known-bugs.md is outdated; run go test ./sut/membershipd/internal/workaround -update")
	}
}

func workaroundTable() string {
	var b strings.Builder
	b.WriteString("| Workaround | Harm | What happens without it | Bugs | Fixed in nats-server |\n")
	b.WriteString("|---|---|---|---|---|\n")
	for _, w := range table {
		name, what, fixed := "`"+w.Name+"`", w.Bug, w.FixedIn
		for _, needed := range w.Needs {
			name += fmt.Sprintf(" (needs `%s`)", needed)
		}
		if w.Always != "" {
			what += " You cannot disable this workaround. " + w.Always
		}
		if w.Kept != "" {
			fixed += ", but the workaround stays on. " + w.Kept
		}
		fmt.Fprintf(&b, "| %s | %s | %s | %s | %s |\n", name, w.Harm, what, strings.Join(w.BugIDs, ", "), fixed)
	}
	return b.String()
}

func unguardedList() string {
	var lists []string
	for _, fixed := range unguarded {
		lists = append(lists, fmt.Sprintf("nats-server %s fixes these bugs:\n\n- %s\n", fixed.fixedIn,
			strings.Join(fixed.bugs, "\n- ")))
	}
	return strings.Join(lists, "\n")
}
