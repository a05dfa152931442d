package render

import (
	"bytes"
	"crypto/sha256"
	"embed"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"go/version"
	"html/template"
	"math"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/chart"
	"github.com/unibus/unibus/reports/internal/overview"
	"github.com/unibus/unibus/reports/text"
)

// Tag stands in every report, so that verification compares only reports that this build drew. Go
// releases compress the data of a page differently.
func Tag() string { return "chaos " + version.Lang(runtime.Version()) + " " + reports.CheckerDigest() }

// page is common to both templates.
type page struct {
	Tag    string
	Title  string
	Style  template.CSS
	Script template.JS
	Policy string // Content-Security-Policy: no request to anywhere, no script but this one
}

//go:embed assets
var assets embed.FS

//go:embed assets/style.css
var stylesheet string

// Stylesheet returns the style that all pages of chaos share.
func Stylesheet() template.CSS { return template.CSS(stylesheet) } // #nosec: an embedded file

func newPage(title, script string) (page, error) {
	js, err := assets.ReadFile("assets/" + script)
	if err != nil {
		return page{}, err
	}
	sum := sha256.Sum256(js)
	return page{
		Tag: Tag(), Title: title,
		Style:  Stylesheet(),
		Script: template.JS(js), // #nosec: an embedded file
		Policy: "default-src 'none'; style-src 'unsafe-inline'; script-src 'sha256-" +
			base64.StdEncoding.EncodeToString(sum[:]) + "'; base-uri 'none'; form-action 'none'",
	}, nil
}

func parse(name string) (*template.Template, error) {
	return template.New(name).Funcs(template.FuncMap{
		"stamp": text.Stamp, "ms": millisOf, "thousands": text.Thousands, "millis": text.Duration, "figure": figureLine,
		"name": figureName, "plural": text.Plural, "short": text.Ellipsis, "unfolded": unfolded,
		"undated": text.Undated,
		"number":  text.Number, "word": reports.Status.Word, "class": statusClass,
		"time": func(t time.Time) string { return t.UTC().Format("2006-01-02 15:04:05 UTC") },
		"secs": runTime,
	}).ParseFS(assets, "assets/"+name, "assets/parts.tmpl")
}

// runTime formats the duration of a run, such as "42.5 s", "19 min 20 s" or "2 h 5 min".
func runTime(seconds float64) string {
	switch s := int64(math.Round(seconds)); {
	case s < 60:
		return text.Number(seconds) + " s"
	case s < 3600:
		return fmt.Sprintf("%d min %d s", s/60, s%60)
	default:
		return fmt.Sprintf("%d h %d min", s/3600, s%3600/60)
	}
}

// unfolded is how many of n entries a list shows before its fold. It never folds a single one.
func unfolded(most, n int) int {
	if n <= most+1 {
		return n
	}
	return most
}

func execute(name string, data any) ([]byte, error) {
	t, err := parse(name)
	if err != nil {
		return nil, fmt.Errorf("parse template: %w", err)
	}
	var b bytes.Buffer
	if err := t.Execute(&b, data); err != nil {
		return nil, fmt.Errorf("execute template: %w", err)
	}
	return b.Bytes(), nil
}

// claimView is a claim as the report shows it.
type claimView struct {
	reports.ClaimResult
	Word, Class string
	Params      string
	Thresholds  []check.Threshold
	Figures     []check.Figure // without those that are 0
	Zero        string         // their names
}

// diagnosisView is a failure or a warning as the report shows it.
type diagnosisView struct {
	reports.Diagnosis
	Word, Class string
	At          int64
	Also        string             // names the claims that failed in the same way
	Log         []*history.Traffic // of the application, around that time
}

func viewFailure(f distinctFailure) diagnosisView {
	d := f.Diagnosis
	// A witness with a time stays even if the heading repeats it, because its time links to the logs.
	d.Evidence = slices.DeleteFunc(slices.Clone(d.Evidence), func(w check.Witness) bool {
		return w.At == 0 && strings.Contains(d.Observed, w.Text)
	})
	return diagnosisView{Diagnosis: d, Word: reports.StatusFail.Word(), Class: toneBad, At: d.FirstWitnessAt(),
		Also: f.also()}
}

func viewWarning(d reports.Diagnosis) diagnosisView {
	return diagnosisView{Diagnosis: d, Word: warningWord, Class: toneOpen, At: d.FirstWitnessAt()}
}

// faultView is a fault with its durations.
type faultView struct {
	history.FaultRun
	Took, Held, Gone string
}

type reportPage struct {
	page
	reports.Proof
	Word, Class        string
	Heading            string
	Reason             string
	Broken             []string // errors of the harness
	Failures, Warnings []diagnosisView
	Instances          []*instance
	CrashPoints        []history.CrashPoint
	App                []claimView // about the application, the gravest first
	Open, Passed       []claimView // about the cluster
	Folded             []claimView // an early end left them without a verdict
	Promises           int         // claims that are no negative controls
	Negative           []claimView
	SelfTests          []reports.SelfTest
	Skipped            []reports.SelfTest
	Faults             []faultView
	Overview           overview.Overview
	Refused            int // operations, as their workloads expect
	Chart              *chart.Chart
	Costs              []costTable
	Gaps               []chart.GapChart
	Tally              string // of the self-tests
	Verified           int
	Marks              []history.Event
	Images             []string
	Stalls             string
	Timing             bool // timing figures are comparable with other runs
	Highlights         highlights
	Record             string   // for the script, see moments
	Logs               []string // files
}

// Logs names the log files of a bundle.
type Logs struct {
	Bundle string   // the bundle's folder
	Files  []string // sorted paths below it, such as "logs/n1/daemon.log"
}

// ReportHTML draws the proof as one file that needs nothing else.
func ReportHTML(p reports.Proof, h *history.History, logs Logs) ([]byte, error) {
	name := p.Evidence.Name()
	base, err := newPage(string(p.Status)+": "+name, "report.js")
	if err != nil {
		return nil, fmt.Errorf("render report: %w", err)
	}
	r := reportPage{page: base, Proof: p, Heading: name, Word: p.Status.Word(), Class: statusClass(p.Status)}
	r.Broken = p.HarnessErrors()
	r.claims()
	r.diagnoses(h)
	r.CrashPoints = history.CrashPoints(h)
	r.Instances, r.Costs = instancesOf(h), costTables(p.Claims)
	t := p.Tally()
	r.Reason, r.Tally = lead(p), "none checked"
	if t.Corrupted > 0 {
		r.Tally = fmt.Sprintf("%d of %d detected", t.Detected, t.Corrupted)
	}
	for _, x := range p.SelfTests {
		if x.Skipped {
			r.Skipped = append(r.Skipped, x)
		} else {
			r.SelfTests = append(r.SelfTests, x)
		}
	}
	for _, f := range p.Faults {
		r.Faults = append(r.Faults, viewFault(f))
	}
	for _, e := range h.Events {
		if e.Kind == "mark" || e.Kind == "phase" || e.Kind == "converged" || e.Kind == "note" || e.Kind == "node" {
			r.Marks = append(r.Marks, e)
		}
	}
	for n, id := range p.Evidence.Env.Images {
		r.Images = append(r.Images, n+" "+id)
	}
	slices.Sort(r.Images)
	r.Timing = p.Evidence.Env.Clusters <= 1
	r.Stalls = stallsText(h)
	r.Highlights = highlightsOf(p)
	r.Logs = logs.Files
	if r.Record, err = encodeMoments(p, h, logs); err != nil {
		return nil, fmt.Errorf("render report: %w", err)
	}
	r.draw(h)
	return execute("report.html.tmpl", r)
}

func (r *reportPage) diagnoses(h *history.History) {
	r.Failures = mapSlice(distinctFailures(r.Proof), viewFailure)
	r.Warnings = mapSlice(r.Proof.Warnings(), viewWarning)
	for i, d := range r.Failures[:min(len(r.Failures), maxProblems)] {
		if d.AboutApp() && len(d.Output) == 0 {
			r.Failures[i].Log = logAround(h, d.At)
		}
	}
}

func (r *reportPage) claims() {
	for _, j := range r.GravestFirst() {
		v := claimView{ClaimResult: j, Params: compactParams(j.Claim), Thresholds: thresholds(j)}
		v.figures()
		v.Word, v.Class = verdictWord(j, r.Status == reports.StatusNotRun)
		if !j.Claim.NegativeControl() && !j.Claim.Information {
			r.Promises++
			if j.Satisfied {
				r.Verified++
			}
		}
		switch {
		case r.CutOff(j):
			r.Folded = append(r.Folded, v)
		case j.Claim.NegativeControl():
			r.Negative = append(r.Negative, v)
		case j.Claim.AboutApp():
			r.App = append(r.App, v)
		case j.Satisfied:
			r.Passed = append(r.Passed, v)
		default:
			r.Open = append(r.Open, v)
		}
	}
}

// figures puts the headline first, and collects the names of those that are 0.
func (v *claimView) figures() {
	v.Figures = headline(v.Result)
	var zero []string
	for _, f := range measured(v.Result) {
		switch {
		case slices.Contains(v.Figures, f):
		case f.Value == 0:
			zero = append(zero, figureName(f))
		default:
			v.Figures = append(v.Figures, f)
		}
	}
	v.Zero = strings.Join(zero, ", ")
}

// compactParams is the checker with its parameters on one line.
func compactParams(c reports.Claim) string {
	b := text.BriefJSON(c.Spec.Params)
	if b == "null" {
		b = "{}"
	}
	return c.Spec.Checker + " " + b
}

func viewFault(f history.FaultRun) faultView {
	v := faultView{FaultRun: f, Took: "never seen", Held: "–", Gone: "never seen"}
	if f.Action {
		v.Gone = "–"
	}
	if f.InForce > 0 {
		v.Took = text.Duration(f.InForce - f.Decided)
		if f.Healing > 0 {
			v.Held = text.Number(float64(f.Healing-f.InForce)/1e9) + " s"
		}
	}
	if f.Healed > 0 && f.Healing > 0 {
		v.Gone = text.Duration(f.Healed - f.Healing)
	}
	return v
}

func figureLine(f check.Figure) string { return strings.TrimSpace(text.Number(f.Value) + " " + f.Unit) }

func statusClass(s reports.Status) string {
	switch s {
	case reports.StatusPass:
		return toneGood
	case reports.StatusFail:
		return toneBad
	case reports.StatusNotRun:
		return toneMuted
	}
	return toneOpen
}

// draw makes the pictures.
func (r *reportPage) draw(h *history.History) {
	var writes []check.Availability
	var clients []check.ClientGaps
	for _, j := range r.Claims {
		if p, ok := paramsOf[check.Availability](j.Claim); ok {
			writes = append(writes, p)
		}
		if p, ok := paramsOf[check.ClientGaps](j.Claim); ok {
			clients = append(clients, p)
			if c, ok := chart.Gaps(j.Claim.ID, p, h); ok {
				r.Gaps = append(r.Gaps, c)
			}
		}
	}
	r.Overview = overview.Of(h, writes, clients)
	r.Chart = chart.Draw(h, history.Faults(h)) // the faults of a proof lack their kinds
	if c := r.Chart; c != nil {
		r.Refused = len(h.Ops) - c.NOK - c.NFailed - c.NUnknown
	}
}

// paramsOf returns the parameters of a claim, if it has that checker. The checker itself reports bad ones.
func paramsOf[C check.Checker](c reports.Claim) (params C, ok bool) {
	ok = c.Spec.Checker == params.Name() && json.Unmarshal(c.Spec.Params, &params) == nil
	return params, ok
}

// stallsText summarizes the stalls in h. It returns "" if stalls were not measured.
func stallsText(h *history.History) string {
	s, measured := h.Stalls()
	if !measured {
		return ""
	}
	sum := func(stalls [][2]int64) string {
		if len(stalls) == 0 {
			return "none"
		}
		var longest int64
		for _, x := range stalls {
			longest = max(longest, x[1]-x[0])
		}
		// Within adds up the stalled time. The CPU field only carries the list, which may be of disk stalls.
		total := history.Stalls{CPU: stalls}.Within(0, h.End())
		return fmt.Sprintf("%s in all, the longest %s", text.Duration(total), text.Duration(longest))
	}
	return "CPU: " + sum(s.CPU) + "; disk: " + sum(s.Disk)
}

// mapSlice applies convert to each element of from. It returns nil for a nil slice.
func mapSlice[A, B any](from []A, convert func(A) B) []B {
	if from == nil {
		return nil
	}
	to := make([]B, len(from))
	for i, x := range from {
		to[i] = convert(x)
	}
	return to
}
