package reports

import (
	"bytes"
	"crypto/sha256"
	_ "embed"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"go/version"
	"html/template"
	"maps"
	"math"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/chart"
	"github.com/unibus/unibus/reports/internal/overview"
	"github.com/unibus/unibus/reports/text"
)

// rendererTag stands in every report, so that Verify compares only reports that this build drew. Go
// releases compress the data of a page differently.
func rendererTag() string { return "chaos " + version.Lang(runtime.Version()) + " " + checkerDigest() }

// page is common to both templates.
type page struct {
	Tag    string
	Title  string
	Style  template.CSS
	Script template.JS
	Policy string // Content-Security-Policy: no request to anywhere, no script but this one
}

//go:embed assets/style.css
var stylesheet string

// Stylesheet returns the style that all pages of chaos share.
func Stylesheet() template.CSS { return template.CSS(stylesheet) } // #nosec: an embedded file

func newPage(title, script string) (page, error) {
	js, err := sources.ReadFile("assets/" + script)
	if err != nil {
		return page{}, err
	}
	sum := sha256.Sum256(js)
	return page{
		Tag: rendererTag(), Title: title,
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
		"number":  text.Number, "word": Status.Word,
		"time": func(t time.Time) string { return t.UTC().Format("2006-01-02 15:04:05 UTC") },
		"secs": runTime,
	}).ParseFS(sources, "assets/"+name, "assets/parts.tmpl")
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
	ClaimResult
	Word, Class string
	Params      string
	Thresholds  []check.Threshold
	Figures     []check.Figure // without those that are 0
	Zero        string         // their names
}

// diagnosisView is a failure or a warning as the report shows it.
type diagnosisView struct {
	Diagnosis
	Word, Class string
	At          int64
	Log         []*history.Traffic // of the application, around that time
}

func viewFailure(d Diagnosis) diagnosisView {
	return diagnosisView{Diagnosis: d, Word: StatusFail.Word(), Class: toneBad, At: d.firstWitnessAt()}
}

func viewWarning(d Diagnosis) diagnosisView {
	return diagnosisView{Diagnosis: d, Word: warningWord, Class: toneOpen, At: d.firstWitnessAt()}
}

// faultView is a fault with its durations.
type faultView struct {
	history.FaultRun
	Took, Held, Gone string
}

type reportPage struct {
	page
	Proof
	Word, Class        string
	Heading            string
	Reason             string
	Broken             []string // errors of the harness
	Failures, Warnings []diagnosisView
	Instances          []*instance
	App                []claimView // about the application, the gravest first
	Open, Passed       []claimView // about the cluster
	Folded             []claimView // an early end left them without a verdict
	Promises           int         // claims that are no negative controls
	Negative           []claimView
	SelfTests          []SelfTest
	Skipped            []SelfTest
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

// reportHTML draws the proof as one file that needs nothing else.
func reportHTML(p Proof, s *Sealed) ([]byte, error) {
	name, h := p.Evidence.Name(), s.History
	base, err := newPage(string(p.Status)+": "+name, "report.js")
	if err != nil {
		return nil, fmt.Errorf("draw report: %w", err)
	}
	r := reportPage{page: base, Proof: p, Heading: name, Word: p.Status.Word(), Class: statusClass(p.Status)}
	r.Broken = p.harnessErrors()
	r.claims()
	r.diagnoses(h)
	r.Instances, r.Costs = instancesOf(h), costTables(p.Claims)
	t := count(p)
	r.Reason, r.Tally = p.lead(), "none checked"
	if t.corrupted > 0 {
		r.Tally = fmt.Sprintf("%d of %d detected", t.detected, t.corrupted)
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
	for _, name := range slices.Sorted(maps.Keys(s.manifest)) {
		if strings.HasPrefix(name, logDir+"/") {
			r.Logs = append(r.Logs, name)
		}
	}
	if r.Record, err = encodeMoments(s, append(p.Failures(), p.Warnings()...)); err != nil {
		return nil, fmt.Errorf("draw report: %w", err)
	}
	r.draw(h)
	return execute("report.html.tmpl", r)
}

func (r *reportPage) diagnoses(h *history.History) {
	r.Failures, r.Warnings = mapSlice(r.Proof.Failures(), viewFailure), mapSlice(r.Proof.Warnings(), viewWarning)
	for i, d := range r.Failures[:min(len(r.Failures), maxProblems)] {
		if strings.HasPrefix(d.Claim, appPrefix) && len(d.Output) == 0 {
			r.Failures[i].Log = logAround(h, d.At)
		}
	}
}

func (r *reportPage) claims() {
	for _, j := range r.gravestFirst() {
		v := claimView{ClaimResult: j, Params: compactParams(j.Claim), Thresholds: thresholds(j)}
		v.figures()
		v.Word, v.Class = verdictWord(j, r.Status == StatusNotRun)
		if !j.Claim.NegativeControl() && !j.Claim.Information {
			r.Promises++
			if j.Satisfied {
				r.Verified++
			}
		}
		switch {
		case r.cutOff(j):
			r.Folded = append(r.Folded, v)
		case j.Claim.NegativeControl():
			r.Negative = append(r.Negative, v)
		case j.Claim.aboutApp():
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
func compactParams(c Claim) string {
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

// Word is the status as reports show it.
func (s Status) Word() string { return strings.ToUpper(strings.ReplaceAll(string(s), "-", " ")) }

func statusClass(s Status) string {
	switch s {
	case StatusPass:
		return toneGood
	case StatusFail:
		return toneBad
	case StatusNotRun:
		return toneMuted
	}
	return toneOpen
}

type indexRow struct {
	IndexEntry
	Word, Class string
	Doc, Reason string
	Claims      []claimView // the gravest first
	Folded      []claimView
	Warnings    []Diagnosis
	Highlights  highlights
}

type indexPage struct {
	page
	Index
	Families    []familyLine
	Clients     string          // says which clients the Families measured
	Groups      []indexGroup    // all scenarios except for the Controls
	Rows        []indexRow      // the rows of all Groups, in order
	Controls    []indexRow      // negative controls that run on another program, unless they show a problem
	Overall     string          // the class of the worst bundle
	Lead        string          // the gravest problem
	Failures    []diagnosisView // of its scenario
	Warnings    []diagnosisView
	Highlights  highlights
	NotExamined []string
	Build       Build
	Earlier     bool // the page is in the folder of an earlier run
	Others      []runLink
}

// newIndexPage prepares the summary of all bundles.
func newIndexPage(x Index) (indexPage, error) {
	base, err := newPage("Chaos run "+x.Info.ID, "index.js")
	if err != nil {
		return indexPage{}, fmt.Errorf("draw index: %w", err)
	}
	proofs := x.proofs()
	ip := indexPage{page: base, Index: x, Overall: overall(proofs), Highlights: highlightsOfAll(proofs),
		NotExamined: notExamined(proofs), Warnings: mapSlice(warningsOf(proofs), viewWarning)}
	ip.Families = familyLines(proofs)
	ip.Clients = measuredClientsNote(ip.Families)
	if x.Info.Shard != "" {
		ip.NotExamined = append(ip.NotExamined, "The scenarios of the other shards; this is shard "+x.Info.Shard+".")
	}
	if bad := notPassed(proofs); len(bad) > 0 {
		p := bad[0]
		ip.Lead = fmt.Sprintf("%s %s: %s", p.Status.Word(), p.Evidence.Name(), p.lead())
		ip.Failures = mapSlice(p.Failures(), viewFailure)
	}
	var rows []indexRow // the most severe problem first
	for _, e := range slices.SortedStableFunc(slices.Values(x.Bundles),
		func(a, b IndexEntry) int { return worseProof(a.proof(), b.proof()) }) {
		r := reportPage{Proof: e.proof()}
		r.claims()
		row := indexRow{IndexEntry: e, Word: e.Status.Word(), Class: statusClass(e.Status), Doc: r.Evidence.Doc,
			Reason: r.reason(), Claims: slices.Concat(r.App, r.Open, r.Passed, r.Negative), Folded: r.Folded,
			Warnings: r.Proof.Warnings(), Highlights: highlightsOf(r.Proof)}
		if r.Evidence.Variant != "" && !r.doubtful() {
			ip.Controls = append(ip.Controls, row)
			continue
		}
		if e.Proof != nil && r.Evidence.Variant == "" {
			ip.Build = r.Evidence.Build
		}
		rows = append(rows, row)
	}
	ip.Groups = groupRows(rows)
	for _, g := range ip.Groups {
		ip.Rows = append(ip.Rows, g.Rows...)
	}
	return ip, nil
}

// overall is the class of the index: a failure outranks what is inconclusive or missing.
func overall(proofs []Proof) string { return statusClass(worstStatus(proofs)) }

func worstStatus(proofs []Proof) Status {
	worst := StatusPass
	if len(proofs) == 0 {
		worst = StatusInconclusive
	}
	for _, p := range proofs {
		switch {
		case p.Status == StatusFail:
			return StatusFail
		case p.Status != StatusPass:
			worst = StatusInconclusive
		}
	}
	return worst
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
func paramsOf[C check.Checker](c Claim) (params C, ok bool) {
	ok = c.Spec.Checker == params.Name() && json.Unmarshal(c.Spec.Params, &params) == nil
	return params, ok
}
