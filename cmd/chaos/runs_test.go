package main

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"
	"unicode"

	"github.com/unibus/unibus/reports"
)

// proofsFolder gets made-up runs. A letter is a scenario: "a" passes, and "A" loses a message.
type proofsFolder struct {
	*testing.T

	dir  string
	runs int
}

func newProofsFolder(t *testing.T) *proofsFolder { return &proofsFolder{T: t, dir: t.TempDir()} }

func (f *proofsFolder) must(err error) {
	f.Helper()
	if err != nil {
		f.Fatal(err)
	}
}

func (f *proofsFolder) begin(letters string) (reports.Run, []string) {
	f.runs++
	id, names := fmt.Sprint("r", f.runs), strings.Split(strings.ToLower(letters), "")
	run := reports.Run{Info: reports.RunInfo{ID: id, Started: time.Now()}, Plan: reports.Plan{Run: id, Scenarios: names},
		Scenarios: names, Request: []byte("{}"), Resume: "resume " + id}
	notes, err := run.Begin(f.dir)
	f.must(err)
	return run, notes
}

func (f *proofsFolder) play(run reports.Run, letters string, changes ...func(*reports.Evidence)) {
	for _, letter := range letters {
		dir := filepath.Join(f.dir, string(unicode.ToLower(letter)))
		writeBundleOf(f.T, dir, unicode.IsUpper(letter), func(ev *reports.Evidence) {
			ev.Plan = run.Plan
			for _, change := range changes {
				change(ev)
			}
		})
	}
}

func (f *proofsFolder) run(letters string, changes ...func(*reports.Evidence)) (notes []string) {
	run, notes := f.begin(letters)
	f.play(run, letters, changes...)
	f.must(reports.WriteIndex(f.dir, run.Info))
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
	runs, err := reports.Runs(f.dir)
	f.must(err)
	pending, err := runs[nthNewest].Reopen()
	f.must(err)
	if strings.Join(pending, "") != wantPending {
		f.Fatalf("%q are to run, want %q", pending, wantPending)
	}
}

func TestTheGateChoosesARun(t *testing.T) {
	for runs, want := range map[string]struct {
		code int
		says string
	}{
		"ab b":    {exitOK, "The run r1 is judged"},
		"ab a b":  {exitOK, "run r1, 2 bundles"},
		"a b":     {exitInconclusive, "require a"},
		"aB b":    {exitFail, "run r1"},
		"ab aB":   {exitFail, "run r2"},
		"ab B b":  {exitFail, "A later run of this binary has failed b"},
		"aB ab":   {exitOK, "failed b in an earlier run"},
		"ab B ab": {exitOK, "failed b in an earlier run"},
		"ab C":    {exitOK, "has since failed c"},
	} {
		t.Run(runs, func(t *testing.T) {
			f := newProofsFolder(t)
			for letters := range strings.FieldsSeq(runs) {
				f.run(letters)
			}
			f.gate(want.code, want.says)
		})
	}
}

func TestAFailureOfSomethingElseIsOnlyNamed(t *testing.T) {
	f := newProofsFolder(t)
	f.run("ab")
	f.run("B", func(ev *reports.Evidence) { ev.Build.Sync = "2m" })
	f.gate(exitOK, "other settings")
	f.run("B", func(ev *reports.Evidence) { ev.Build.Digest = "sha256:" + strings.Repeat("b", 64) })
	f.gate(exitOK, "Another binary has failed b")
}

func TestTheGateNeverFallsBack(t *testing.T) {
	f := newProofsFolder(t)
	f.run("ab")
	f.begin("") // a night
	f.gate(exitInconclusive, "No bundle")
	killed, _ := f.begin("ab")
	f.play(killed, "a")
	write(t, "", f.dir, "b", reports.HistoryFile)
	f.gate(exitInconclusive, "to go on: resume r3")
	f.run("a")
	f.gate(exitInconclusive, "to go on: resume r3")
	f.reopen(1, "b")
	f.play(killed, "b")
	f.gate(exitOK, "run r3")
}

func TestResumingIsNoRetry(t *testing.T) {
	inconclusive := func(ev *reports.Evidence) { ev.Errors = []string{"the engine is gone"} }
	interrupted := func(ev *reports.Evidence) { ev.Errors, ev.Interrupted = []string{"interrupted"}, true }
	f := newProofsFolder(t)
	run, _ := f.begin("abcdefgh")
	f.play(run, "aBH")
	f.play(run, "cD", inconclusive)
	f.play(run, "eF", interrupted)
	manifest, err := os.ReadFile(filepath.Join(f.dir, "h", reports.ManifestFile)) // h was killed after its seal
	f.must(err)
	write(t, regexp.MustCompile(`.* proof.json\n`).ReplaceAllString(string(manifest), ""), f.dir, "h", "MANIFEST")
	f.reopen(0, "ceg")
	f.gate(exitFail, "fail          h")

	first, err := reports.ReadProof(filepath.Join(f.dir, "c"+reports.StalledSuffix))
	f.must(err)
	f.play(run, "c", inconclusive, func(ev *reports.Evidence) { ev.Repeats = first.EvidenceDigest })
	f.play(run, "e", interrupted)
	f.reopen(0, "eg")
	f.gate(exitFail, "The repeat of c counts")
}

func TestAFolderWithoutRecordsKeepsItsRun(t *testing.T) {
	f := newProofsFolder(t)
	f.run("ab")
	f.must(os.RemoveAll(filepath.Join(f.dir, reports.RunsFolder)))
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
	write(t, "mine", f.dir, reports.JUnitFile)
	f.run("b")
	f.gate(exitOK, "run r1, 2 bundles")
	f.begin("")
	if left, _ := fs.Glob(os.DirFS(f.dir), "[a-z]*"); !slices.Equal(left, []string{reports.JUnitFile, "saved"}) {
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
	runs, err := reports.Runs(f.dir)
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
	f.gate(exitInconclusive, "The run r2 is judged")
}

func TestLargeRunsAreRemovedSooner(t *testing.T) {
	f := newProofsFolder(t)
	var notes []string
	for range 4 {
		notes = f.run("a")
		f.must(os.Truncate(filepath.Join(f.dir, "a", reports.EventsFile), 900<<20)) // sparse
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
	f.gate(exitFail, "A later run of this binary has failed b")
	write(t, "{", f.dir, ".runs", "2", "b", reports.ProofFile)
	f.gate(exitUsage, "may hold a failure")
}
