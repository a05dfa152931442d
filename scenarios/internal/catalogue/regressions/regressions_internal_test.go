package regressions

import (
	"bytes"
	"go/build"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/render"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/enginetest"
	"github.com/unibus/unibus/scenarios/internal/plan/script"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/program"
	"github.com/unibus/unibus/sut/membershipd"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestEachWorkaroundAgainstALossOrAnOutageHasAnEntry(t *testing.T) {
	server, err := membershipd.DescribeServer(nil)
	must(t, err)
	grave := 0
	for _, w := range server.Workarounds {
		if w.Harm != "loss" && w.Harm != "outage" {
			continue
		}
		grave++
		if _, ok := mutantOf(w.Name, "linux"); !ok {
			t.Errorf("%s needs a script or a test that fails without it, and a line in workaroundEntries", w.Name)
		}
	}
	if grave != len(workaroundEntries) {
		t.Errorf("workaroundEntries has %d workarounds, and the daemon %d against a loss or an outage",
			len(workaroundEntries), grave)
	}
}

func TestScriptsCanShareACluster(t *testing.T) {
	all, err := readScripts()
	must(t, err)
	for _, e := range all {
		if e.Doc == "" || strings.ContainsAny(e.Name, separator+". ") {
			t.Errorf("%s needs a doc, and a name of words and hyphens", e.Name)
		}
		for _, step := range e.script.Steps {
			if step.Subject != "" && !strings.Contains(step.Subject, e.Name+separator) {
				t.Errorf("%s: the subject %s names none of its streams", e.Name, step.Subject)
			}
			if step.Do == script.Fault && !slices.Contains([]string{"kill", "stop", "pause"}, step.Fault.Verb) {
				t.Errorf("%s: not every machine has the fault %s; write a Go test", e.Name, step.Fault.Verb)
			}
		}
	}
	for _, c := range clusters {
		must(t, c.script().Check(cluster.Single(3, 0)))
	}
}

func TestTheTestsOfEntriesExist(t *testing.T) {
	root, err := program.FindSource(".")
	must(t, err)
	for _, e := range tests {
		name, _, _ := strings.Cut(e.name, "/")
		files, err := filepath.Glob(filepath.Join(root, e.dir, "*_test.go"))
		must(t, err)
		i := slices.IndexFunc(files, func(file string) bool {
			source, err := os.ReadFile(file)
			return err == nil && bytes.Contains(source, []byte("func "+name+"("))
		})
		if slices.Contains(excludedTests, name) || i < 0 {
			t.Errorf("%s: the scenario runs no test %s", e.Name, e.test)
			continue
		}
		for _, platform := range []string{"linux/amd64", "linux/arm64", "darwin/amd64", "darwin/arm64"} {
			on := build.Context{BuildTags: []string{"long"}, ReleaseTags: build.Default.ReleaseTags}
			on.GOOS, on.GOARCH, _ = strings.Cut(platform, "/")
			compiled, err := on.MatchFile(filepath.Split(files[i]))
			must(t, err)
			if claimed := slices.Contains(availableOn(on.GOOS, tests), e); claimed != compiled {
				t.Errorf("%s on %s: claimed is %t, and compiled %t; see needLinux", e.Name, platform, claimed, compiled)
			}
		}
	}
}

func TestAStoredRunNeedsNoLaterEntry(t *testing.T) {
	r := enginetest.DryRun(t, testRun{entries: tests}.scenario(), cluster.Membershipd, 1, false)
	must(t, recordEntries(tests[:2]).Do(t.Context(), r))
	later := []reports.Claim{{ID: tests[0].Name + answersSuffix}, {ID: tests[1].Name}, {ID: tests[2].Name}}
	if got := keepRecorded(r, later); len(got) != 1 || got[0].ID != tests[1].Name {
		t.Errorf("the run has the claims %v", got)
	}
}

// tinyTree writes the source of a daemon that does nothing.
func tinyTree(t *testing.T) string {
	const server = "github.com/nats-io/nats-server/v2"
	const release = server + " " + program.LatestServer
	tree := fstest.MapFS{}
	for name, text := range map[string]string{
		"go.mod": "module " + strings.TrimSuffix(module, "/") + "\ngo 1.21\nrequire " + release +
			"\nreplace " + release + " => ./s",
		"go.sum": "", "s/go.mod": "module " + server, "cmd/membershipd/main.go": "package main; func main() {}",
		"cmd/membershipd/main_long_test.go": "//go:build long\n\n" + `package main; import "testing"
			func TestLong(t *testing.T) {}`,
		"cmd/membershipd/main_test.go": `package main; import "testing"
			func TestGood(t *testing.T) {}
			func TestSkipped(t *testing.T) { t.Skip() }
			func TestBad(t *testing.T) { t.Run("one case", func(t *testing.T) { t.Error("a message is gone") }) }`,
		"blackbox/blackbox_test.go": `package blackbox; import "testing"; func TestOutside(t *testing.T) {}`,
	} {
		tree[name] = &fstest.MapFile{Data: []byte(text)}
	}
	dir := t.TempDir()
	must(t, os.CopyFS(dir, tree))
	return dir
}

func TestOnlyATestThatPassesOnTheBinarysSourceCounts(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	tree := tinyTree(t)
	build, err := program.Resolve(t.Context(), tree, program.Options{})
	must(t, err)
	var run testRun
	for entry, name := range map[string]string{"good": "TestGood", "good-once": "TestBad/one_case",
		"skipped": "TestSkipped", "deleted": "TestGone", "long": "TestLong"} {
		run.entries = append(run.entries, testEntry{Entry{entry, "It holds."}, test{"cmd/membershipd", name}})
	}
	run.entries = append(run.entries, testEntry{Entry{"not-imported", "It holds."}, test{"blackbox", "TestOutside"}})
	execute := func() enginetest.Result {
		return enginetest.Execute(t.Context(), t, run.scenario(), &enginetest.Backend{T: t},
			func(set *engine.Settings) { set.Build = build })
	}
	result := execute()
	for claim, want := range map[string]check.Verdict{"good": check.Pass, "good-once": check.Fail,
		allTestsClaim: check.Fail, "not-imported": check.Pass,
		"skipped": check.Inconclusive, "deleted": check.Inconclusive, "same-source": check.Pass, "long": check.Pass} {
		if !slices.ContainsFunc(result.Claims, func(c reports.ClaimResult) bool {
			return c.Claim.ID == claim && c.Result.Verdict == want
		}) {
			t.Errorf("the claim %s is not %s: %s", claim, want, result.Why)
		}
	}
	table := render.Table([]reports.Proof{result.Proof}, render.Brief)
	if strings.Count(table, "TestBad") < 2 || strings.Contains(table, "out of bounds") {
		t.Errorf("the table does not name the test for its entry and its package:\n%s", table)
	}
	log, err := os.ReadFile(filepath.Join(result.Dir, "logs", "cmd-membershipd.log"))
	if result.Status != reports.StatusFail || !bytes.Contains(log, []byte("a message is gone")) {
		t.Errorf("%s, with the log %q (%v)", result.Status, log, err)
	}

	run = testRun{[]testEntry{{Entry{"long", "It holds."}, test{"cmd/membershipd", "TestLong"}}}, "any"}
	if off := execute(); off.Status != reports.StatusPass {
		t.Errorf("with a workaround off, a long test is %s: %s", off.Status, off.Why)
	}

	run = testRun{}
	must(t, os.WriteFile(filepath.Join(tree, "cmd/membershipd/main_test.go"), []byte(`package main
		import ("os"; "testing")
		func TestEdit(t *testing.T) { os.WriteFile("main.go", []byte("package main; func main() { print(1) }"), 0) }`),
		0o600))
	if edited := execute(); edited.Status != reports.StatusInconclusive || !strings.Contains(edited.Why, "same-source") {
		t.Errorf("with an edit during the tests, the run is %s: %s", edited.Status, edited.Why)
	}
	execute().WantInconclusive(t, ErrSourceMismatch.Error())
}

func TestNeighboursOfEachScriptCanRun(t *testing.T) {
	all, err := Scripts()
	must(t, err)
	three := cluster.Single(3, 0)
	for _, s := range all {
		before, shapes := s.Lines(), map[string]bool{}
		const seeds = 5
		for seed := range uint64(seeds) {
			near := s.Mutations(rand.New(rand.NewPCG(seed, uint64(len(s.Steps)))), three.Members())
			must(t, near.Check(three))
			if n := len(near.Faults()); n > len(s.Faults())+2 {
				t.Errorf("the copies of %q do not share their %d faults", before, n)
			}
			shapes[near.Fingerprint()] = true
			streams, payloads := near.Streams(), map[string]bool{}
			for _, step := range near.Steps {
				if step.Want != "" || step.Do == script.Intact || step.Subject != "" && !slices.Contains(streams, step.Stream) {
					t.Fatalf("the step %+v wants an answer, or is about none of %v", step, streams)
				}
				if step.Call().API == script.Publish && payloads[step.Data] {
					t.Fatalf("the model cannot tell two messages %q apart", step.Data)
				}
				payloads[step.Data] = true
			}
		}
		if len(shapes) != seeds || !slices.Equal(s.Lines(), before) {
			t.Errorf("%d seeds give %d scripts, and leave %q of %q", seeds, len(shapes), s.Lines(), before)
		}
	}
}
