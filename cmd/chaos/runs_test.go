package main

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
	"unicode"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/bundle"
	"github.com/unibus/unibus/reports/outdir"
	"github.com/unibus/unibus/scenarios/runner"
)

// proofsFolder gets made-up runs. A letter is a scenario: "a" passes, and "A" loses a message.
type proofsFolder struct {
	*testing.T

	dir            string
	runs           int
	withoutJournal bool            // as up to 0.7.0
	file           outdir.UserFile // the experiment file that the next attempts run
}

func newProofsFolder(t *testing.T) *proofsFolder { return &proofsFolder{T: t, dir: t.TempDir()} }

func (f *proofsFolder) must(err error) {
	f.Helper()
	if err != nil {
		f.Fatal(err)
	}
}

// thisChaos is the request of a run that this program can resume.
var thisChaos = sync.OnceValue(func() []byte { return fmt.Appendf(nil, `{"harness":%q}`, runner.Harness("").Digest) })

func (f *proofsFolder) begin(letters string) (outdir.Run, []string) {
	f.runs++
	id, names := fmt.Sprint("r", f.runs), strings.Split(strings.ToLower(letters), "")
	run := outdir.Run{Info: reports.RunInfo{ID: id, Started: time.Now()}, Plan: reports.Plan{Run: id, Scenarios: names},
		Scenarios: names, Request: thisChaos()}
	notes, err := run.Begin(f.dir)
	f.must(err)
	if f.withoutJournal {
		f.must(os.RemoveAll(filepath.Join(f.dir, outdir.JournalFile)))
	}
	return run, notes
}

func (f *proofsFolder) play(run outdir.Run, letters string, changes ...func(*reports.Evidence)) {
	for _, letter := range letters {
		f.attempt(run, letter, bundle.ReadProof, changes...)
	}
}

// attempt writes the bundle of one scenario as the harness does, and then calls finish with the bundle's folder.
func (f *proofsFolder) attempt(run outdir.Run, letter rune, finish func(dir string) (reports.Proof, error),
	changes ...func(*reports.Evidence)) {
	name := string(unicode.ToLower(letter))
	describe := func(ev *reports.Evidence) {
		ev.Plan = run.Plan
		for _, change := range changes {
			change(ev)
		}
	}
	write := func() (reports.Proof, error) {
		writeBundleOf(f.T, filepath.Join(f.dir, name), unicode.IsUpper(letter), describe)
		return finish(filepath.Join(f.dir, name))
	}
	if f.withoutJournal {
		_, err := write()
		f.must(err)
		return
	}
	planned := reports.Evidence{Scenario: name, Family: name, Build: reports.Build{Digest: digestOfLetter("a")}}
	describe(&planned)
	_, err := outdir.RecordAttempt(f.dir, planned, f.file, write)
	f.must(err)
}

// kill makes an attempt during which chaos is killed, before or after it seals the evidence.
func (f *proofsFolder) kill(run outdir.Run, letter rune, sealed bool, changes ...func(*reports.Evidence)) {
	var wg sync.WaitGroup
	wg.Go(func() {
		f.attempt(run, letter, func(dir string) (reports.Proof, error) {
			f.unjudge(dir)
			if !sealed {
				f.must(os.Remove(filepath.Join(dir, bundle.ManifestFile)))
				f.must(os.Remove(filepath.Join(dir, bundle.EvidenceFile)))
			}
			runtime.Goexit()
			return reports.Proof{}, nil
		}, changes...)
	})
	wg.Wait()
}

// unjudge turns a bundle back into what it was when its evidence was sealed.
func (f *proofsFolder) unjudge(dir string) {
	manifest, err := os.ReadFile(filepath.Join(dir, bundle.ManifestFile))
	f.must(err)
	for _, name := range []string{bundle.ProofFile, bundle.ReportFile, bundle.JUnitFile} {
		manifest = regexp.MustCompile(`.*  `+name+`\n`).ReplaceAll(manifest, nil)
		f.must(os.Remove(filepath.Join(dir, name)))
	}
	write(f.T, string(manifest), dir, bundle.ManifestFile)
}

func digestOfLetter(letter string) string { return "sha256:" + strings.Repeat(letter, 64) }

func ofAnotherBinary(ev *reports.Evidence) { ev.Build.Digest = digestOfLetter("b") }

func withAnotherSync(ev *reports.Evidence) { ev.Build.Sync = "2m" }

// withAHang makes an attempt inconclusive without a measured cause.
func withAHang(ev *reports.Evidence) { ev.Errors = []string{"the node does not answer"} }

func onAFullDisk(ev *reports.Evidence) {
	ev.Errors = []string{"the disk is full"}
	ev.MachineProblem = &reports.MachineProblem{Reason: "the disk is full"}
}

func upgradingFromDeployed(ev *reports.Evidence) { ev.UpgradedFrom = digestOfLetter("d") }

func (f *proofsFolder) run(letters string, changes ...func(*reports.Evidence)) (notes []string) {
	run, notes := f.begin(letters)
	f.play(run, letters, changes...)
	f.must(outdir.WriteIndex(f.dir, run.Info))
	return notes
}

// gate requires a and b.
func (f *proofsFolder) gate(code int, says string, flags ...string) {
	f.Helper()
	policy := write(f.T, "format: unibus-policy/2\nrequire: [a, b]\n", f.TempDir(), "policy.yaml")
	got, said := command(gateCmd(testClaims), append(flags, "--policy", policy, f.dir)...)
	if got != code || !strings.Contains(said, says) {
		f.Errorf("the gate exits with %d, want %d with %q:\n%s", got, code, says, said)
	}
}

func (f *proofsFolder) reopen(nthNewest int, wantPending string) {
	f.Helper()
	runs, err := outdir.Runs(f.dir)
	f.must(err)
	pending, err := runs[nthNewest].Reopen()
	f.must(err)
	if strings.Join(pending, "") != wantPending {
		f.Fatalf("%q are to run, want %q", pending, wantPending)
	}
}

// extend adds scenarios to the newest run, and plays those in played.
func (f *proofsFolder) extend(letters, played string) {
	runs, err := outdir.Runs(f.dir)
	f.must(err)
	run := runs[0]
	run.Scenarios = strings.Split(letters, "")
	run.Plan.Scenarios = slices.Concat(run.Plan.Scenarios, run.Scenarios)
	_, err = run.Extend(f.dir)
	f.must(err)
	f.play(run, played)
	f.must(outdir.WriteIndex(f.dir, run.Info))
}

func TestAnExtendedRunIsOneRun(t *testing.T) {
	t.Parallel()
	f := newProofsFolder(t)
	f.run("bc", ofAnotherBinary)
	f.run("a")
	f.extend("bc", "b")
	f.gate(exitInconclusive, "c: The scenario was planned")
	f.reopen(0, "c")
	runs, err := outdir.Runs(f.dir)
	f.must(err)
	f.play(runs[0], "c")
	f.gate(0, "run r2, 3 bundles")

	f = newProofsFolder(t)
	f.run("A")
	f.extend("b", "b")
	f.gate(exitFail, "fail          a")
}

func TestANewerCoreRunOfSomethingElseOutdatesAWholeRun(t *testing.T) {
	t.Parallel()
	harness := runner.Harness("").Digest
	for core, outdates := range map[string]bool{
		`"build":"","harness":"` + harness + `"`:                      false,
		`"build":"new","harness":"` + harness + `"`:                   true,
		`"build":"","harness":"new"`:                                  true,
		`"build":"","harness":"` + harness + `","inputs":{"x":"new"}`: true,
	} {
		f := newProofsFolder(t)
		f.run("ab")
		run := outdir.Run{Info: reports.RunInfo{ID: "core"}, Plan: reports.Plan{Run: "core", Scenarios: []string{"a"}},
			Scenarios: []string{"a"}, Request: []byte(`{"scenarios":"founding",` + core + `}`)}
		_, err := run.Begin(f.dir)
		f.must(err)
		f.play(run, "a")
		if outdates {
			f.gate(exitInconclusive, "run --for-gate=")
		} else {
			f.gate(exitOK, "run r1")
		}
	}
}

func TestTheGateChoosesARun(t *testing.T) {
	for runs, want := range map[string]struct {
		code int
		says string
	}{
		"ab b":    {exitOK, "The gate checked run r1"},
		"ab a b":  {exitOK, "run r1, 2 bundles"},
		"a b":     {exitInconclusive, "require a"},
		"aB b":    {exitFail, "run r1"},
		"ab aB":   {exitFail, "run r2"},
		"ab B b":  {exitFail, "This binary has failed b"},
		"aB ab":   {exitOK, "failed b in an earlier run"},
		"ab B ab": {exitOK, "failed b in an earlier run"},
		"ab C":    {exitFail, "The checked run does not include that scenario"},
		"C ab":    {exitFail, "The checked run does not include that scenario"},
		"C abc":   {exitOK, "failed c in an earlier run"},
	} {
		for _, withoutJournal := range []bool{false, true} {
			t.Run(fmt.Sprint(runs, " without journal: ", withoutJournal), func(t *testing.T) {
				f := newProofsFolder(t)
				f.withoutJournal = withoutJournal
				for letters := range strings.FieldsSeq(runs) {
					f.run(letters)
				}
				f.gate(want.code, want.says)
			})
		}
	}
}

func TestAFailureOfSomethingElseIsOnlyNamed(t *testing.T) {
	f := newProofsFolder(t)
	f.run("ab")
	f.run("B", withAnotherSync)
	f.gate(exitOK, "failed b with other settings")
	f.run("C", func(ev *reports.Evidence) { ev.Build.FileSystem = "posix" })
	f.gate(exitOK, "failed c with other settings")
	f.run("B", ofAnotherBinary)
	f.gate(exitOK, "Another binary has failed b")
	f.run("B", func(ev *reports.Evidence) { ev.Doc = reports.WithoutWorkaround + "x" }) // as 'make mutants' does
	f.gate(exitOK, "gate pass")
}

func TestTheGateNeverFallsBack(t *testing.T) {
	f := newProofsFolder(t)
	f.run("ab")
	f.begin("") // a night
	f.gate(exitInconclusive, "no valid bundle")
	killed, _ := f.begin("ab")
	f.play(killed, "a")
	write(t, "", f.dir, "b", bundle.HistoryFile)
	f.gate(exitInconclusive, "--out "+f.dir+" --run-id r3")
	f.run("a")
	f.gate(exitInconclusive, "--out "+f.dir+" --run-id r3")
	f.reopen(1, "b")
	f.play(killed, "b")
	f.gate(exitOK, "run r3")
}

func TestResumingIsNoRetry(t *testing.T) {
	interrupted := func(ev *reports.Evidence) { ev.Errors, ev.Interrupted = []string{"interrupted"}, true }
	f := newProofsFolder(t)
	run, _ := f.begin("abcdefghi")
	f.play(run, "aB")
	f.kill(run, 'H', true)
	f.play(run, "cD", onAFullDisk)
	f.play(run, "i", withAHang)
	f.play(run, "eF", interrupted)
	f.reopen(0, "ceg")
	f.gate(exitFail, "fail          h")

	first, err := bundle.ReadProof(filepath.Join(f.dir, "c"+outdir.StalledSuffix))
	f.must(err)
	f.play(run, "c", onAFullDisk, func(ev *reports.Evidence) { ev.Repeats = first.EvidenceDigest })
	f.play(run, "e", interrupted)
	f.reopen(0, "eg")
	f.gate(exitFail, "The rerun of c counts")
}

func TestAFolderWithoutRecordsKeepsItsRun(t *testing.T) {
	f := newProofsFolder(t)
	f.run("ab")
	f.must(os.RemoveAll(filepath.Join(f.dir, outdir.RunsFolder)))
	f.run("b")
	key := filepath.Join(t.TempDir(), "key")
	command(keygenCmd(), key)
	command(signCmd(), "--key", key, f.dir)
	f.gate(exitOK, "run r1", "--key", key+publicSuffix)
	if _, said := command(verifyCmd(), filepath.Join(f.dir, ".runs/1")); strings.Count(said, "valid ") != 2 {
		t.Errorf("verify of the earlier run: %s", said)
	}
	for page, want := range map[string]string{
		"index.html":         "b/report.html .runs/1/index.html",
		".runs/1/index.html": "../../index.html ../../a/report.html b/report.html",
	} {
		html, err := os.ReadFile(filepath.Join(f.dir, page))
		f.must(err)
		if got := regexp.MustCompile(`[\w./]+\.html`).FindAllString(string(html), -1); strings.Join(got, " ") != want {
			t.Errorf("%s links to %q, want %s", page, got, want)
		}
	}
}

func TestAUsersCopiesStayInPlace(t *testing.T) {
	f := newProofsFolder(t)
	f.run("ab")
	f.must(os.CopyFS(filepath.Join(f.dir, "saved"), os.DirFS(filepath.Join(f.dir, "b"))))
	write(t, "mine", f.dir, bundle.JUnitFile)
	f.run("b")
	f.gate(exitOK, "run r1, 2 bundles")
	f.begin("")
	if left, _ := fs.Glob(os.DirFS(f.dir), "[a-z]*"); !slices.Equal(left,
		[]string{outdir.JournalFile, bundle.JUnitFile, "saved"}) {
		t.Errorf("the folder has %q", left)
	}
}

func TestFailuresAreKeptLongest(t *testing.T) {
	f := newProofsFolder(t)
	f.run("ab")
	f.run("B")
	f.run("b")
	write(t, "mine", f.dir, "b", "logs", "notes.txt")
	var notes []string
	for range 21 {
		notes = f.run("b")
	}
	f.gate(exitFail, filepath.Join(".runs", "2", "b"))
	runs, err := outdir.Runs(f.dir)
	if len(runs) != 21 || !strings.Contains(notes[len(notes)-1], filepath.Join(".runs", "5")) {
		t.Errorf("%d runs, %v; the last one said %q", len(runs), err, notes)
	}
	left, _ := fs.Glob(os.DirFS(f.dir), ".runs/[345]/*/*")
	mine, _ := os.ReadFile(filepath.Join(f.dir, ".runs/3/b/logs/notes.txt"))
	if len(left) != 1 || string(mine) != "mine" {
		t.Errorf("%q is left of the removed runs, and the user's file has %q", left, mine)
	}
}

func TestARemovedRunStillHidesOlderOnes(t *testing.T) {
	f := newProofsFolder(t)
	f.run("abc")
	f.begin("ab")
	f.run("a")
	for range 22 {
		f.run("b")
	}
	f.gate(exitInconclusive, "The gate checked run r2")
}

func TestLargeRunsAreRemovedSooner(t *testing.T) {
	f := newProofsFolder(t)
	var notes []string
	for range 4 {
		notes = f.run("a")
		f.must(os.Truncate(filepath.Join(f.dir, "a", bundle.EventsFile), 900<<20)) // sparse
	}
	if left, _ := fs.Glob(os.DirFS(f.dir), ".runs/*/a"); !slices.Equal(left, []string{".runs/2/a", ".runs/3/a"}) {
		t.Errorf("%q are left; the last run said %q", left, notes)
	}
}

func TestALaterLossCannotHide(t *testing.T) {
	f := newProofsFolder(t)
	f.run("ab")
	f.run("B", func(ev *reports.Evidence) { ev.Errors, ev.Interrupted = []string{"interrupted"}, true })
	f.run("b")
	f.gate(exitFail, "This binary has failed b")
	write(t, "{", f.dir, ".runs", "2", "b", bundle.ProofFile)
	write(t, "{", f.dir, ".runs", "2", "b", bundle.EvidenceFile)
	f.gate(exitFail, "This binary has failed b")
	f.must(os.Remove(filepath.Join(f.dir, outdir.JournalFile)))
	f.gate(exitUsage, "may contain a failure")
}

func TestTheGateJudgesEvidenceThatAKillLeftSealed(t *testing.T) {
	f := newProofsFolder(t)
	f.run("ab")
	rerun, _ := f.begin("b")
	f.kill(rerun, 'B', false)
	f.gate(exitOK, "An attempt at b is unfinished")
	rerun, _ = f.begin("b")
	f.kill(rerun, 'B', true)
	f.gate(exitFail, "This binary has failed b")
}

func TestTheDefaultSettingsExplainNoFailure(t *testing.T) {
	f := newProofsFolder(t)
	f.run("ab", withAnotherSync)
	f.run("B")
	f.gate(exitFail, "This binary has failed b")
}

func TestAFileAmongTheRegressionsIsTheSameScenario(t *testing.T) {
	f := newProofsFolder(t)
	f.run("C")
	plan := func(ev *reports.Evidence) {
		ev.Plan = reports.Plan{Run: "whole", Scenarios: []string{"a", "b", "own-C"}}
	}
	run := outdir.Run{Info: reports.RunInfo{ID: "whole"}, Scenarios: []string{"a", "b", "own-C"}}
	_, err := run.Begin(f.dir)
	f.must(err)
	for _, name := range run.Scenarios {
		writeBundleOf(t, filepath.Join(f.dir, name), false, plan)
	}
	f.gate(exitOK, "failed c in an earlier run")
}

func TestALinkedSubfolderHidesNoFailure(t *testing.T) {
	f, elsewhere := newProofsFolder(t), newProofsFolder(t)
	f.run("ab")
	f.must(os.Symlink(".", filepath.Join(f.dir, "latest")))
	f.gate(exitOK, "run r1, 2 bundles")
	f.must(os.Symlink(elsewhere.dir, filepath.Join(f.dir, "soak")))
	elsewhere.run("B")
	f.gate(exitFail, "This binary has failed b")
}

func TestNamingBundlesHidesNoFailure(t *testing.T) {
	f := newProofsFolder(t)
	f.run("ab")
	f.run("C")
	policy := write(t, "format: unibus-policy/2\nrequire: [a, b]\n", t.TempDir(), "policy.yaml")
	for _, args := range [][]string{{"a", "b"}, {".runs/1"}} {
		for i := range args {
			args[i] = filepath.Join(f.dir, args[i])
		}
		if code, said := command(gateCmd(testClaims), append(args, "--policy", policy)...); code != exitFail {
			t.Errorf("the gate on %q exits with %d:\n%s", args, code, said)
		}
	}
}

func TestTheGateSaysWhatACopyLacks(t *testing.T) {
	f := newProofsFolder(t)
	f.run("ab")
	f.run("c")
	f.must(os.RemoveAll(filepath.Join(f.dir, outdir.RunsFolder)))
	f.gate(exitOK, "run r1, 2 bundles")
	f.run("b")
	f.must(os.RemoveAll(filepath.Join(f.dir, outdir.RunsFolder)))
	f.gate(exitInconclusive, "b: Its bundle is missing")
	f.run("ab")
	f.must(os.Remove(filepath.Join(f.dir, outdir.JournalFile)))
	f.gate(exitOK, outdir.JournalFile+" is missing")
}

func TestPruningKeepsTheFailureOfAFolderWithoutAJournal(t *testing.T) {
	f := newProofsFolder(t)
	f.withoutJournal = true
	f.run("C")
	f.run("c")
	f.withoutJournal = false
	f.prune()
	f.run("ab")
	f.gate(exitFail, "its bundle is missing")
}

// prune removes the replaced bundles of all earlier runs, by making a failed run that is larger than the limit.
func (f *proofsFolder) prune() {
	f.run("Z", ofAnotherBinary)
	f.must(os.Truncate(write(f.T, "", f.dir, "z", "large"), 3<<30)) // sparse
	f.run("z", ofAnotherBinary)
	large, err := filepath.Glob(filepath.Join(f.dir, outdir.RunsFolder, "*", "z", "large"))
	f.must(err)
	f.must(os.Remove(large[0]))
}

func TestSignCoversEachRunThatTheGateMayJudge(t *testing.T) {
	f := newProofsFolder(t)
	for _, letters := range []string{"ab", "ab", "a", "b"} {
		f.run(letters)
	}
	key := filepath.Join(t.TempDir(), "key")
	command(keygenCmd(), key)
	if _, said := command(signCmd(), "--key", key, f.dir); strings.Count(said, "signed ") != 4 {
		t.Errorf("want the bundles of all runs but the first signed:\n%s", said)
	}
	f.gate(exitOK, "run r2", "--key", key+publicSuffix)
}

func TestShardsInOneFolderFormOneRun(t *testing.T) {
	f := newProofsFolder(t)
	f.shard("s", "1/2", "a")
	f.run("c")
	f.shard("s", "2/2", "b")
	f.gate(exitOK, "run s, 2 bundles")
}

// shard runs one scenario of a run that plans a and b.
func (f *proofsFolder) shard(id, part, letter string) {
	run := outdir.Run{Info: reports.RunInfo{ID: id, Started: time.Now(), Shard: part},
		Plan: reports.Plan{Run: id, Scenarios: []string{"a", "b"}}, Scenarios: []string{strings.ToLower(letter)}}
	_, err := run.Begin(f.dir)
	f.must(err)
	f.play(run, letter)
	f.must(outdir.WriteIndex(f.dir, run.Info))
}
