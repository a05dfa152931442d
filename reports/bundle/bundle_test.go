package bundle_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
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

func TestCreateRefusesWhatIsThere(t *testing.T) {
	dir := sample.SmallBundle(t)
	if _, err := bundle.Create(dir); !errors.Is(err, bundle.ErrNotEmpty) {
		t.Errorf("got %v, want ErrNotEmpty", err)
	}
}

func TestSnapshotNames(t *testing.T) {
	b, err := bundle.Create(t.TempDir())
	must(t, err)
	for _, name := range []string{"", "../x", "a/b", ".hidden", "a\nb", strings.Repeat("x", 200)} {
		if b.SaveSnapshot(name, 1) == nil {
			t.Errorf("snapshot name %q was accepted", name)
		}
	}
	must(t, b.SaveSnapshot("ok-1.statusz", 1))
	must(t, b.Abort())
}

func TestRecorderThroughBundle(t *testing.T) {
	b, err := bundle.Create(t.TempDir() + "/x")
	must(t, err)
	op := &history.Op{Client: "c", Kind: history.Publish, Target: "ORDERS", Value: "m1"}
	b.Recorder().Invoke(op)
	op.Outcome, op.Seq = history.OK, 1
	b.Recorder().Complete(op)
	b.Recorder().Item(history.Item{Target: "ORDERS", Seq: 1, Value: "m1"})
	b.Recorder().Drain(history.Drain{Target: "ORDERS", Complete: true, Items: 1, First: 1, Last: 1})
	sealed, err := b.Seal(sample.Evidence("x", sample.Positive("a", "A.", check.StreamAccounting{Target: "ORDERS"})))
	must(t, err)
	p, err := sealed.Finish()
	must(t, err)
	if p.Status != reports.StatusPass || p.Ops != 1 {
		t.Errorf("status %s (%s), %d operations", p.Status, p.Why, p.Ops)
	}
	if _, err := b.Seal(reports.Evidence{}); err == nil {
		t.Error("a second Seal was accepted")
	}
	if b.SaveSnapshot("late", 1) == nil {
		t.Error("a snapshot after Seal was accepted")
	}
}

func TestJudgeIsRepeatable(t *testing.T) {
	dir := sample.Seal(t, sample.History(3), sample.Evidence("node-kill", sample.GoodClaims()...))
	first := sample.Finish(t, dir)
	if first.Status != reports.StatusPass {
		t.Fatalf("status %s: %s", first.Status, first.Why)
	}
	before := sample.Files(t, dir)
	if a, b := encode(t, first), encode(t, sample.Finish(t, dir)); !bytes.Equal(a, b) {
		t.Errorf("judging again gives another result:\n%s\n%s", a, b)
	}
	for name, was := range before {
		if now := sample.Read(t, filepath.Join(dir, name)); !bytes.Equal(was, now) {
			t.Errorf("%s is different after finishing again", name)
		}
	}
	if rep, err := verify.Bundle(dir); err != nil || !rep.OK || rep.Proof == nil {
		t.Errorf("verify: %v", err)
	}
}

func encode(t testing.TB, v any) []byte {
	b, err := json.Marshal(v)
	must(t, err)
	return b
}

func TestNotRunHasNoHistory(t *testing.T) {
	ev := sample.Evidence("partition", sample.Intact())
	ev.NotRun = "the process backend has no network of its own"
	dir := sample.Seal(t, nil, ev)
	if _, err := os.Stat(filepath.Join(dir, bundle.HistoryFile)); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("history of a scenario that did not run: %v", err)
	}
	p := sample.Finish(t, dir)
	if p.Status != reports.StatusNotRun || p.Claims[0].Satisfied {
		t.Errorf("got %s, satisfied %v", p.Status, p.Claims[0].Satisfied)
	}
	if _, err := verify.Bundle(dir); err != nil {
		t.Error(err)
	}
}

func TestManifestForm(t *testing.T) {
	sum := strings.Repeat("ab", 32)
	for name, text := range map[string]string{
		"traversal":   sum + "  ../x\n",
		"inner":       sum + "  logs/../../x\n",
		"absolute":    sum + "  /etc/passwd\n",
		"twice":       sum + "  a\n" + sum + "  a\n",
		"unsorted":    sum + "  b\n" + sum + "  a\n",
		"short":       sum[:10] + "  a\n",
		"upper":       strings.ToUpper(sum) + "  a\n",
		"no path":     sum + "  \n",
		"itself":      sum + "  MANIFEST\n",
		"backslash":   sum + "  a\\b\n",
		"no line end": sum + "  a",
		"blank line":  sum + "  a\n\n",
	} {
		if err := bundle.ParseManifest([]byte(text)); !errors.Is(err, reports.ErrTampered) {
			t.Errorf("%s: got %v, want ErrTampered", name, err)
		}
	}
	if err := bundle.ParseManifest([]byte(sum + "  a\n" + sum + "  logs/b\n")); err != nil {
		t.Error(err)
	}
}

func TestUnpackedSizeIsBounded(t *testing.T) {
	dir := sample.SmallBundle(t)
	if err := bundle.ReadHistoryLimit(dir, 1000); !errors.Is(err, reports.ErrTooLarge) {
		t.Errorf("got %v, want ErrTooLarge", err)
	}
	// Eight megabytes without a line end pack into some hundred bytes.
	must(t, os.WriteFile(filepath.Join(dir, bundle.HistoryFile), sample.Pack(bytes.Repeat([]byte("x"), 8<<20)),
		0o644))
	if err := bundle.ReadHistoryLimit(dir, 1<<30); !strings.Contains(fmt.Sprint(err), "line 1 is longer") {
		t.Errorf("got %v, want a bound on lines", err)
	}
}

func TestEvidenceIsSealed(t *testing.T) {
	dir := sample.Seal(t, sample.SmallHistory(), sample.Evidence("node-kill", sample.Intact()))
	sample.AppendTo(t, filepath.Join(dir, bundle.EvidenceFile), "\n")
	if _, err := bundle.Open(dir); !errors.Is(err, reports.ErrTampered) {
		t.Errorf("got %v, want ErrTampered", err)
	}
}

func FuzzEvidence(f *testing.F) {
	f.Add(encode(f, sample.Evidence("x", sample.Intact())))
	f.Add([]byte(`{"format":"unibus-evidence/1","claims":[{"expect":"pass"}]}`))
	f.Add([]byte(`null`))
	f.Fuzz(func(t *testing.T, b []byte) {
		ev, err := bundle.DecodeEvidence(b)
		if err != nil {
			return
		}
		p := sample.Proof(t, ev, &history.History{})
		if p.Status == reports.StatusPass {
			t.Errorf("an empty history passes: %s", b)
		}
		if _, err := render.ReportHTML(p, &history.History{}, render.Logs{}); err != nil {
			t.Errorf("%s: %v", b, err)
		}
	})
}

func FuzzManifest(f *testing.F) {
	f.Add([]byte(strings.Repeat("ab", 32) + "  a\n"))
	f.Fuzz(func(_ *testing.T, b []byte) { _ = bundle.ParseManifest(b) })
}
