package render_test

import (
	"bytes"
	"compress/flate"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/bundle"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/chart"
	"github.com/unibus/unibus/reports/internal/sample"
	"github.com/unibus/unibus/reports/outdir"
	"github.com/unibus/unibus/reports/render"
)

func TestReportNeedsNothingElse(t *testing.T) {
	dir := sample.Seal(t, sample.BusyHistory(5, 200), sample.Evidence("node-kill", sample.GoodClaims()...))
	sample.Finish(t, dir)
	page := string(sample.Read(t, filepath.Join(dir, bundle.ReportFile)))
	for _, want := range []string{"PASS", "node-kill", "make chaos SCENARIO=node-kill SEED=7", "chaos verify .",
		"kill[n1]#1", "8.70 ms", "stream-intact",
		"No node said that it was ready", "acks-nothing", "drop-acked", sample.DigestA, "prefers-color-scheme",
		"@media print",
		"ready n1", "no answer", "of 16,000 operations are shown"} {
		if !strings.Contains(page, want) {
			t.Errorf("the report does not say %q", want)
		}
	}
	outside := regexp.MustCompile(`(?i)\bsrc\s*=|@import|url\((?:[^#])|` +
		`(?:href\s*=\s*["']?)(?:[a-z]+:|/)|\bfetch\(|XMLHttpRequest|WebSocket`)
	if m := outside.FindString(page); m != "" {
		t.Errorf("the report refers to something outside of the run's folder: %q", m)
	}
	page = regexp.MustCompile(`data-packed="[^"]*"`).ReplaceAllString(page, "") // it has any letters
	if strings.Contains(page, "ZgotmplZ") || strings.Contains(page, "NaN") || strings.Contains(page, "%!") {
		t.Error("something was not rendered well")
	}
	if first, claims := strings.Index(page, `class="word"`), strings.Index(page, "<h2>Verified claims"); first < 0 ||
		claims < first {
		t.Error("the verdict is not first")
	}
}

// TestMoments decodes the data that the report's script reads.
func TestMoments(t *testing.T) {
	dir := sample.Seal(t, sample.BusyHistory(5, 200), sample.Evidence("node-kill", sample.Intact()))
	sample.Finish(t, dir)
	m := regexp.MustCompile(`data-packed="([\w-]+)"`).FindSubmatch(sample.Read(t, filepath.Join(dir, bundle.ReportFile)))
	if m == nil {
		t.Fatal("the report has no data")
	}
	packed, err := base64.RawURLEncoding.DecodeString(string(m[1]))
	must(t, err)
	var got struct {
		Ops   [][]any `json:"ops"`
		Lines [][]any `json:"lines"`
		All   int     `json:"all_ops"`
	}
	must(t, json.NewDecoder(flate.NewReader(bytes.NewReader(packed))).Decode(&got))
	if got.All != 16_000 || len(got.Ops) != got.All {
		t.Errorf("%d of %d operations", len(got.Ops), got.All)
	}
	text := fmt.Sprint(got.Lines)
	for _, want := range []string{"n1 started", "run fault kill[n1]#1 in-force n1 process 4242 is gone",
		"run mark steady"} {
		if !strings.Contains(text, want) {
			t.Errorf("the lines do not have %q", want)
		}
	}
}

func TestLogTimes(t *testing.T) {
	want := time.Date(2026, 12, 17, 9, 19, 54, 685e6, time.UTC)
	for _, line := range []string{"time=2026-12-17T09:19:54.685Z level=INFO msg=start",
		"[7] 2026/12/17 09:19:54.685000 [INF] start"} {
		if got, rest, ok := render.LogTime(line); !ok || !got.Equal(want) || strings.Contains(rest, "09:19") {
			t.Errorf("%q: got %v, %q, %v", line, got, rest, ok)
		}
	}
	if _, rest, ok := render.LogTime("panic: x"); ok || rest != "panic: x" {
		t.Errorf("a line without a time: %q, %v", rest, ok)
	}
}

func TestReportEscapes(t *testing.T) {
	const evil = `</script><script>alert(1)</script><img src=x onerror=alert(2)>"'`
	ev := sample.Evidence("node-kill")
	ev.Scenario, ev.Doc, ev.Command, ev.Variant, ev.Build.Version, ev.Errors = evil, evil, evil, evil, evil,
		[]string{evil}
	ev.Env.Images = map[string]string{evil: evil}
	p := reports.Proof{Evidence: ev, Status: reports.StatusFail, Why: evil}
	r := check.Result{Verdict: check.Fail, Code: evil, Reason: evil, Promise: evil,
		Figures: []check.Figure{{Name: evil, Value: 1, Unit: evil}}, Witnesses: []check.Witness{{Text: evil, At: 1}}}
	p.Claims = []reports.ClaimResult{{Claim: reports.Claim{ID: evil, Text: evil, Expect: check.Pass}, Result: r},
		{Claim: reports.Claim{ID: evil, Text: evil, Expect: check.Fail, ExpectCode: evil}, Result: r}}
	p.SelfTests = []reports.SelfTest{{Corruption: evil, Claim: evil, Want: evil, Note: evil},
		{Corruption: evil, Skipped: true, Note: evil}}
	h := sample.SmallHistory()
	h.Events = append(h.Events,
		history.Event{At: 5, Kind: "fault", Name: evil, Stage: history.StageDecided, Nodes: []string{evil},
			Detail: evil},
		history.Event{At: 9, Kind: "fault", Name: evil, Stage: history.StageInForce, Nodes: []string{evil},
			Detail: evil},
		history.Event{At: 10, Kind: "leader", Name: evil, Nodes: []string{evil}, Detail: evil},
		history.Event{At: 11, Kind: "mark", Name: evil, Detail: evil}, history.Event{At: 12, Kind: evil, Name: evil})
	h.Health = append(h.Health, history.Health{Node: evil, Probe: evil, At: 4, Took: 1, Code: 503, Reason: evil})
	p.Faults = history.Faults(h)
	page := sample.Drawn(t, p, h)
	if n := strings.Count(page, "<script>"); n != 1 {
		t.Errorf("%d scripts, want the one of ours", n)
	}
	if strings.Contains(page, "<img") || strings.Contains(page, "alert(1)</script>") {
		t.Error("text from outside became markup")
	}
}

func TestReportDrawsEveryStatus(t *testing.T) {
	for s, word := range map[reports.Status]string{reports.StatusPass: "PASS", reports.StatusFail: "FAIL",
		reports.StatusInconclusive: "INCONCLUSIVE", reports.StatusNotRun: "NOT RUN", "": ""} {
		page := sample.Drawn(t, reports.Proof{Status: s, Evidence: sample.Evidence("x")}, &history.History{})
		if !strings.Contains(page, `<span class="word">`+word+"</span>") {
			t.Errorf("status %q: no word %q", s, word)
		}
		if strings.Contains(page, "<svg class=\"chart\"") {
			t.Errorf("status %q: a chart of nothing", s)
		}
	}
}

// TestSamplingIsBoundedAndSaid draws a run that is far too large, with one very slow operation in
// it.
func TestSamplingIsBoundedAndSaid(t *testing.T) {
	h := &history.History{}
	for i := int64(0); i < 50_000; i++ {
		op := history.Op{ID: i, Client: "c", Kind: history.Publish, Target: "T", Invoke: i * 1e6, Complete: i*1e6 + 2e6,
			Outcome: history.OK}
		switch {
		case i == 31_007:
			op.Complete = op.Invoke + 7*second
		case i%1000 == 3:
			op.Outcome = history.Failed
		case i%1000 == 5:
			op.Outcome, op.Complete = history.Unknown, 0
		}
		h.Ops = append(h.Ops, op)
	}
	page := sample.Drawn(t, reports.Proof{Evidence: sample.Evidence("x"), Ops: len(h.Ops)}, h)
	d := regexp.MustCompile(`<path class="(ok|bad|unk)" d="(M[^"]{100,})"`).FindAllStringSubmatch(page, -1)
	count := map[string]int{}
	for _, m := range d {
		count[m[1]] += strings.Count(m[2], "M")
	}
	if count["bad"] != 50 || count["unk"] != 50 {
		t.Errorf("failed and unknown dots: %v, want all 50 and 50", count)
	}
	if n := count["ok"]; n > chart.MaxDots || n < chart.MaxDots/2 {
		t.Errorf("%d acked dots", n)
	}
	if !strings.Contains(page, "of 50,000 operations are shown") ||
		!strings.Contains(page, "Every failed or unknown operation is shown.") {
		t.Error("the report does not say how it sampled")
	}
	if len(page) > 400_000 {
		t.Errorf("the page has %d bytes", len(page))
	}
}

func TestLongRunsAndOddRecordsDraw(t *testing.T) {
	for name, h := range map[string]*history.History{
		"one op": {Ops: []history.Op{{Invoke: 1, Complete: 1, Outcome: history.OK}}},
		"a day": {Ops: []history.Op{{Invoke: 1, Complete: 5, Outcome: history.OK},
			{Invoke: 86400 * second, Complete: 86400*second + 5, Outcome: history.Failed}}},
		"backwards":    {Ops: []history.Op{{Invoke: 10, Complete: 5, Outcome: history.OK}}},
		"negative":     {Ops: []history.Op{{Invoke: -10, Complete: -5, Outcome: history.OK}, {Invoke: 3, Complete: 9}}},
		"only unknown": {Ops: []history.Op{{Invoke: 10}}},
		"only health":  {Health: []history.Health{{Node: "n1", Probe: "ready", At: 5, Took: 2}}},
		"no stages":    {Events: []history.Event{{At: 7, Kind: "fault", Name: "kill[n1]"}}},
		"noop": {Events: []history.Event{{At: 7, Kind: "fault", Name: "kill[n1]", Stage: history.StageDecided,
			Noop: true}, {At: 9, Kind: "fault", Name: "kill[n1]", Stage: history.StageNotSeen, Noop: true,
			Detail: "runs"}}},
	} {
		page := sample.Drawn(t, reports.Proof{Evidence: sample.Evidence("x"), Faults: history.Faults(h)}, h)
		if strings.Contains(page, "NaN") || strings.Contains(page, "Inf") {
			t.Errorf("%s: a coordinate is not a number", name)
		}
	}
}

func TestIndex(t *testing.T) {
	out := t.TempDir()
	for _, s := range []string{"cold-start", "node-kill"} {
		dir := filepath.Join(out, s)
		sample.SealIn(t, dir, sample.SmallHistory(), sample.Evidence(s, sample.Intact()))
		sample.Finish(t, dir)
	}
	sample.SealIn(t, filepath.Join(out, "unjudged"), sample.SmallHistory(), sample.Evidence("unjudged", sample.Intact()))
	must(t, os.Mkdir(filepath.Join(out, "not-a-bundle"), 0o755))
	must(t, outdir.WriteIndex(out, reports.RunInfo{ID: "r1", Command: "make chaos", Seed: 7, Started: time.Unix(0, 0),
		Missing: []string{"partition: no <Docker>"}}))
	page := string(sample.Read(t, filepath.Join(out, outdir.IndexHTML)))
	for _, want := range []string{`href="cold-start/report.html"`, `href="node-kill/report.html"`, "unjudged",
		"The proof cannot be read", "no &lt;Docker&gt;", "3 scenarios: 2 pass, 1 inconclusive."} {
		if !strings.Contains(page, want) {
			t.Errorf("the index does not say %q", want)
		}
	}
	summary := string(sample.Read(t, filepath.Join(out, outdir.IndexMarkdown)))
	for _, want := range []string{"## membershipd", ": 3 scenarios: 2 pass, 1 inconclusive.",
		"| PASS | cold-start | 0 of ",
		"| INCONCLUSIVE | unjudged | The proof cannot be read"} {
		if !strings.Contains(summary, want) {
			t.Errorf("the summary does not say %q:\n%s", want, summary)
		}
	}
	names, err := outdir.Listed(out)
	if err != nil || fmt.Sprint(names) != "[cold-start node-kill unjudged]" {
		t.Errorf("listed %v, %v", names, err)
	}
}

// Text from outside stays text in the summary of a CI job, and keeps to its cell.
func TestSummaryIsEscaped(t *testing.T) {
	out := t.TempDir()
	ev := sample.Evidence("x", sample.Intact())
	ev.NotRun = "no | [link](http://192.0.2.1) <img src=x>\n# heading `code` \"$JS.API\""
	sample.SealIn(t, filepath.Join(out, "x"), nil, ev)
	sample.Finish(t, filepath.Join(out, "x"))
	must(t, outdir.WriteIndex(out, reports.RunInfo{ID: "r"}))
	summary := string(sample.Read(t, filepath.Join(out, outdir.IndexMarkdown)))
	want := "no \\| \\[link\\](http://192.0.2.1) &lt;img src=x&gt; # heading \\`code\\` \"\\$JS.API\""
	if !strings.Contains(summary, want) {
		t.Errorf("the summary does not hold %s:\n%s", want, summary)
	}
}

func TestTable(t *testing.T) {
	good := sample.Finish(t, sample.Seal(t, sample.History(2), sample.Evidence("node-kill", sample.GoodClaims()...)))
	ev := sample.Evidence("partition", sample.Intact())
	ev.NotRun = "needs the network capability\x1b[31m"
	skipped := sample.Finish(t, sample.Seal(t, nil, ev))
	text := render.Table([]reports.Proof{good, skipped}, render.Claims)
	for _, want := range []string{"(at most 20 s)", "lost writes 0 (at most 0)",
		"node-kill", "stream-intact", "PASS", "FAIL, expected",
		"corruptions detected", "NOT RUN", "make chaos SCENARIO=node-kill SEED=7", "acked 3255",
		"2 scenarios: 1 pass, 1 not run."} {
		if !strings.Contains(text, want) {
			t.Errorf("the table does not say %q:\n%s", want, text)
		}
	}
	if strings.Contains(text, "\x1b") {
		t.Error("the plain table has escape sequences")
	}
	if !strings.Contains(render.OnTerminal([]reports.Proof{good}, 80, true), "\x1b[32mPASS") {
		t.Error("the coloured table has no colour")
	}
	if got := render.Table(nil, render.Brief); !strings.Contains(got, "No scenario was run") {
		t.Errorf("table of nothing: %s", got)
	}
}

// TestBriefTable: a line for what passed, and for the rest the claims that are not as wanted and no
// others.
func TestBriefTable(t *testing.T) {
	good := sample.Finish(t, sample.Seal(t, sample.History(2), sample.Evidence("node-kill", sample.GoodClaims()...)))
	bad := good
	bad.Evidence.Scenario, bad.Status, bad.Claims = "partition", reports.StatusFail, slices.Clone(good.Claims)
	bad.Claims[0].Satisfied, bad.Claims[0].Result.Verdict, bad.Claims[0].Result.Code = false, check.Fail,
		"acked-missing"
	lines := strings.Split(strings.TrimSpace(render.Table([]reports.Proof{good, bad}, render.Brief)), "\n")
	if len(lines) != 6 { // one, two, its claim, its command, nothing, summary
		t.Fatalf("%d lines:\n%s", len(lines), strings.Join(lines, "\n"))
	}
	for i, want := range map[int][]string{
		0: {"node-kill", " verified", "PASS", " ops"},
		1: {"partition", "verified", "FAIL"},
		2: {bad.Claims[0].Claim.ID, "FAIL", "acked missing"},
		3: {"make chaos SCENARIO=node-kill"},
	} {
		for _, w := range want {
			if !strings.Contains(lines[i], w) {
				t.Errorf("line %d does not say %q: %s", i, w, lines[i])
			}
		}
	}
}

func TestLostRaceIsDrawnAsNoFailure(t *testing.T) {
	h := &history.History{}
	for _, code := range []string{"conflict", "conflict", "unavailable"} {
		h.Ops = append(h.Ops, history.Op{Kind: history.Update, Invoke: 1, Complete: 9, Outcome: history.Failed, Err: code})
	}
	page := sample.Drawn(t, reports.Proof{}, h)
	for _, want := range []string{"acked 0, and 2 refused as expected", "failed 1:"} {
		if !strings.Contains(page, want) {
			t.Errorf("the report does not say %q", want)
		}
	}
}
