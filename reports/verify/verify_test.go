package verify_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/bundle"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/sample"
	"github.com/unibus/unibus/reports/render"
	"github.com/unibus/unibus/reports/verify"
)

// TestEveryByte changes one byte in each file of a bundle, and takes each away.
func TestEveryByte(t *testing.T) {
	dir := sample.SmallBundle(t)
	for name, was := range sample.Files(t, dir) {
		full := filepath.Join(dir, name)
		for _, at := range []int{0, len(was) / 2, len(was) - 1} {
			b := slices.Clone(was)
			b[at] ^= 1
			must(t, os.WriteFile(full, b, 0o644))
			if rep, err := verify.Bundle(dir); err == nil || rep.OK || len(rep.Problems) == 0 || rep.Proof != nil {
				t.Errorf("%s with byte %d changed verifies", name, at)
			}
		}
		must(t, os.WriteFile(full, was[:len(was)/2], 0o644))
		if _, err := verify.Bundle(dir); err == nil {
			t.Errorf("%s cut in half verifies", name)
		}
		must(t, os.Remove(full))
		if _, err := verify.Bundle(dir); !errors.Is(err, reports.ErrIncomplete) {
			t.Errorf("without %s: got %v, want ErrIncomplete", name, err)
		}
		must(t, os.WriteFile(full, was, 0o644))
	}
	if _, err := verify.Bundle(dir); err != nil {
		t.Errorf("put back: %v", err)
	}
}

// TestForgery edits a bundle and makes the manifest right again: only judging the evidence anew can
// tell.
func TestForgery(t *testing.T) {
	replace := func(name, old, with string) func(testing.TB, string) {
		return func(t testing.TB, dir string) {
			p := filepath.Join(dir, name)
			b := sample.Read(t, p)
			if !bytes.Contains(b, []byte(old)) {
				t.Fatalf("%s has no %q", name, old)
			}
			must(t, os.WriteFile(p, bytes.Replace(b, []byte(old), []byte(with), 1), 0o644))
		}
	}
	rewrite := func(f func(*reports.Proof)) func(testing.TB, string) {
		return func(t testing.TB, dir string) {
			p, err := bundle.ReadProof(dir)
			must(t, err)
			f(&p)
			b, err := json.MarshalIndent(p, "", "  ")
			must(t, err)
			must(t, os.WriteFile(filepath.Join(dir, bundle.ProofFile), b, 0o644))
		}
	}
	lossy := func(t testing.TB, dir string) {
		h := sample.SmallHistory()
		h.Items = h.Items[:50]
		b, err := sample.EncodeHistory(h)
		must(t, err)
		must(t, os.WriteFile(filepath.Join(dir, bundle.HistoryFile), sample.Pack(b), 0o644))
	}
	for name, c := range map[string]struct {
		do   func(testing.TB, string)
		want error
		says string
	}{
		"status": {rewrite(func(p *reports.Proof) { p.Status = reports.StatusFail }), reports.ErrDisagree,
			"status"},
		"verdict": {rewrite(func(p *reports.Proof) { p.Claims[0].Result.Verdict = check.Fail }),
			reports.ErrDisagree, "verdict of claim stream-intact"},
		"code": {rewrite(func(p *reports.Proof) { p.Claims[0].Result.Code = "x" }), reports.ErrDisagree,
			"verdict of claim"},
		"reason": {rewrite(func(p *reports.Proof) { p.Claims[0].Result.Reason = "x" }), reports.ErrDisagree,
			"result of claim"},
		"figure": {rewrite(func(p *reports.Proof) { p.Claims[0].Result.Figures[0].Value++ }),
			reports.ErrDisagree, "result of claim"},
		"satisfied": {rewrite(func(p *reports.Proof) { p.Claims[0].Satisfied = false }), reports.ErrDisagree,
			"verdict of claim"},
		"claim dropped": {rewrite(func(p *reports.Proof) { p.Claims = p.Claims[:0] }), reports.ErrDisagree,
			"number of claims"},
		"control": {rewrite(func(p *reports.Proof) { p.SelfTests[0].Detected = !p.SelfTests[0].Detected }),
			reports.ErrDisagree, "self-test "},
		"controls dropped": {rewrite(func(p *reports.Proof) { p.SelfTests = p.SelfTests[:0] }), reports.ErrDisagree,
			"number of self-tests"},
		"operations":    {rewrite(func(p *reports.Proof) { p.Ops++ }), reports.ErrDisagree, "operations"},
		"seed in proof": {rewrite(func(p *reports.Proof) { p.Evidence.Seed++ }), reports.ErrDisagree, "evidence"},
		"subject in proof": {rewrite(func(p *reports.Proof) { p.Evidence.Build.Digest = sample.DigestB }),
			reports.ErrDisagree, "evidence"},
		"faults": {rewrite(func(p *reports.Proof) {
			p.Faults = append(p.Faults,
				history.FaultRun{Name: "x"})
		}), reports.ErrDisagree, "faults"},
		"subject everywhere": {replace(bundle.EvidenceFile, sample.DigestA, sample.DigestB), reports.ErrDisagree,
			"digest of the evidence"},
		"bound in evidence": {replace(bundle.EvidenceFile, `"min_acked": 50`, `"min_acked": 5`), reports.ErrDisagree,
			"evidence"},
		"history": {lossy, reports.ErrDisagree, "verdict of claim stream-intact"},
		"log":     {replace("logs/n1.log", "ready", "READY"), reports.ErrDisagree, "digest of the evidence"},
		"events": {replace(bundle.EventsFile, "steady", "stormy"), reports.ErrDisagree,
			bundle.EventsFile},
		"junit": {replace(bundle.JUnitFile, `failures="0"`, `failures="1"`), reports.ErrDisagree,
			bundle.JUnitFile},
		"report": {replace(bundle.ReportFile, "PASS", "FAIL"), reports.ErrDisagree, bundle.ReportFile},
		"unknown field": {replace(bundle.ProofFile, `"format"`, `"x": 1, "format"`), reports.ErrTampered,
			"unknown field"},
		"another format": {replace(bundle.ProofFile, reports.ProofFormat, "unibus-proof/9"), reports.ErrFormat,
			"run the scenario again"},
		"trailing": {func(t testing.TB, dir string) {
			sample.AppendTo(t, filepath.Join(dir, bundle.ProofFile),
				"{}")
		}, reports.ErrTampered, "after top-level value"},
		"no history": {func(t testing.TB, dir string) {
			must(t,
				os.Remove(filepath.Join(dir, bundle.HistoryFile)))
		}, reports.ErrIncomplete, bundle.HistoryFile},
		"no proof": {func(t testing.TB, dir string) {
			must(t,
				os.Remove(filepath.Join(dir, bundle.ProofFile)))
		}, reports.ErrIncomplete, bundle.ProofFile},
		"history is junk": {func(t testing.TB, dir string) {
			must(t, os.WriteFile(filepath.Join(dir, bundle.HistoryFile), []byte("junk"), 0o644))
		}, reports.ErrTampered, "history"},
		"history is cut": {func(t testing.TB, dir string) {
			b, err := sample.EncodeHistory(sample.SmallHistory())
			must(t, err)
			must(t, os.WriteFile(filepath.Join(dir, bundle.HistoryFile), sample.Pack(b[:len(b)-5]), 0o644))
		}, reports.ErrTampered, "cut short"},
	} {
		t.Run(name, func(t *testing.T) {
			dir := sample.SmallBundle(t)
			c.do(t, dir)
			must(t, sample.Rehash(dir))
			rep, err := verify.Bundle(dir)
			if !errors.Is(err, c.want) || rep.OK || !strings.Contains(strings.Join(rep.Problems, "\n"), c.says) {
				t.Errorf("got %v %q\nwant %v, with %q", err, rep.Problems, c.want, c.says)
			}
		})
	}
}

func TestExtraThings(t *testing.T) {
	for name, do := range map[string]func(dir string) error{
		"file":          func(dir string) error { return os.WriteFile(filepath.Join(dir, "extra"), nil, 0o644) },
		"hidden file":   func(dir string) error { return os.WriteFile(filepath.Join(dir, "logs/.x"), nil, 0o644) },
		"link":          func(dir string) error { return os.Symlink("proof.json", filepath.Join(dir, "logs/l")) },
		"linked folder": func(dir string) error { return os.Symlink("/", filepath.Join(dir, "logs/root")) },
		"file as link": func(dir string) error {
			p := filepath.Join(dir, bundle.ProofFile)
			away := filepath.Join(filepath.Dir(dir), "proof-elsewhere.json")
			return errors.Join(os.Rename(p, away), os.Symlink(away, p))
		},
		"manifest as link": func(dir string) error {
			p := filepath.Join(dir, bundle.ManifestFile)
			away := filepath.Join(filepath.Dir(dir), "manifest-elsewhere")
			return errors.Join(os.Rename(p, away), os.Symlink(away, p))
		},
	} {
		t.Run(name, func(t *testing.T) {
			dir := sample.SmallBundle(t)
			must(t, do(dir))
			if _, err := verify.Bundle(dir); !errors.Is(err, reports.ErrTampered) {
				t.Errorf("got %v, want ErrTampered", err)
			}
		})
	}
}

// TestBombs: a bundle of a few kilobytes must take neither much memory nor much time.
func TestBombs(t *testing.T) {
	endless := `{"format":"` + history.Format + `","start":"2026-01-01T00:00:00Z"}` + "\n" + strings.Repeat(" ", 64<<20)
	dir := sample.SmallBundle(t)
	must(t, os.WriteFile(filepath.Join(dir, bundle.HistoryFile), sample.Pack([]byte(endless)), 0o644))
	must(t, sample.Rehash(dir))
	if _, err := verify.Bundle(dir); !errors.Is(err, reports.ErrTampered) {
		t.Errorf("one endless line: got %v", err)
	}
	dir = sample.SmallBundle(t)
	must(t, os.Truncate(filepath.Join(dir, "logs/n1.log"), 1<<40)) // takes no space on the disk
	if _, err := verify.Bundle(dir); !errors.Is(err, reports.ErrTooLarge) {
		t.Errorf("a log of a terabyte: got %v", err)
	}
	patient := sample.Positive("patient", "It takes a day.", check.KVLinearizable{Target: "S", TimeoutSeconds: 86400})
	p := sample.Finish(t, sample.Seal(t, sample.SmallHistory(), sample.Evidence("node-kill", patient)))
	if p.Claims[0].Result.Code != check.CodeBadParams {
		t.Errorf("a search of a day: %+v", p.Claims[0].Result)
	}
}

func TestLogChangedAfterSealIsFound(t *testing.T) {
	dir := sample.Seal(t, sample.SmallHistory(), sample.Evidence("node-kill", sample.Intact()))
	sample.AppendTo(t, filepath.Join(dir, "logs/n1.log"), "late\n")
	sample.Finish(t, dir)
	if _, err := verify.Bundle(dir); !errors.Is(err, reports.ErrTampered) {
		t.Errorf("got %v, want ErrTampered: Finish must not bless a changed file", err)
	}
}

func TestRerender(t *testing.T) {
	dir := sample.SmallBundle(t)
	path := filepath.Join(dir, bundle.ReportFile)
	want := sample.Read(t, path)
	must(t, os.WriteFile(path, []byte("<p>old looks</p>"), 0o644))
	at, err := verify.Rerender(dir)
	must(t, err)
	if at != path || !bytes.Equal(sample.Read(t, path), want) {
		t.Error("the report was not drawn again")
	}
	if _, err := verify.Bundle(dir); err != nil {
		t.Error(err)
	}
	sample.AppendTo(t, filepath.Join(dir, "logs/n1.log"), "x")
	if _, err := verify.Rerender(dir); !errors.Is(err, reports.ErrTampered) {
		t.Errorf("got %v, want ErrTampered", err)
	}
}

func TestReportOfAnotherVersionIsNoted(t *testing.T) {
	otherGo := strings.Replace(render.Tag(), " go1.", " go0.", 1)
	for _, tag := range []string{"chaos other", otherGo} {
		dir := sample.SmallBundle(t)
		path := filepath.Join(dir, bundle.ReportFile)
		must(t, os.WriteFile(path, bytes.ReplaceAll(sample.Read(t, path), []byte(render.Tag()), []byte(tag)), 0o644))
		must(t, sample.Rehash(dir))
		rep, err := verify.Bundle(dir)
		if err == nil && (len(rep.Notes) != 1 || !strings.Contains(rep.Notes[0], "another version")) {
			t.Errorf("notes %q", rep.Notes)
		}
		must(t, err)
	}
}

// TestBundleOfAnotherBuild: a new self-test or another wording in a later version must not
// invalidate older bundles, and a changed verdict must still be noticed.
func TestBundleOfAnotherBuild(t *testing.T) {
	change := func(t *testing.T, f func(p *reports.Proof)) error {
		dir := sample.SmallBundle(t)
		must(t, sample.EditProof(dir, func(p *reports.Proof) {
			p.JudgedBy = sample.DigestB
			f(p)
		}))
		v, err := verify.Bundle(dir)
		if err == nil && (len(v.Notes) != 1 || !strings.Contains(v.Notes[0], "another version")) {
			t.Errorf("notes %q", v.Notes)
		}
		return err
	}
	must(t, change(t, func(p *reports.Proof) {
		p.SelfTests, p.Why, p.Claims[0].Result.Reason = p.SelfTests[1:], "It passed.", "Other words."
	}))
	if err := change(t, func(p *reports.Proof) { p.Claims[0].Result.Verdict = check.Fail }); !errors.Is(err,
		reports.ErrDisagree) {
		t.Errorf("another verdict: got %v, want ErrDisagree", err)
	}
	dir := sample.Seal(t, sample.SmallHistory(),
		sample.Evidence("x", sample.Positive("later", "A later checker.", unknownChecker{})))
	sample.Finish(t, dir)
	must(t, sample.EditProof(dir, func(p *reports.Proof) {
		p.JudgedBy, p.Claims[0].Result = sample.DigestB, check.Result{Verdict: check.Pass}
	}))
	if _, err := verify.Bundle(dir); !errors.Is(err, reports.ErrFormat) || errors.Is(err, reports.ErrDisagree) {
		t.Errorf("a checker that this version does not have: got %v, want ErrFormat alone", err)
	}
}

// unknownChecker is one that another version has.
type unknownChecker struct{ check.Answers }

func (unknownChecker) Name() string { return "later" }
