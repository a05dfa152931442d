package render

import (
	"fmt"
	"slices"

	"github.com/unibus/unibus/reports"
)

// An EarlierRun is a link from the index page of an output folder to the page of an earlier run.
type EarlierRun struct {
	reports.RunInfo
	Page    string // relative address
	Status  reports.Status
	Summary string
}

// IndexPage renders the page that lists the scenarios of the newest run in an output folder.
func IndexPage(x reports.Index, earlier []EarlierRun) ([]byte, error) {
	p := newIndexPage(x)
	p.Others = earlier
	return p.html()
}

// ArchivedIndexPage is [IndexPage] for an earlier run. The page links to the page of the newest run.
func ArchivedIndexPage(x reports.Index) ([]byte, error) {
	p := newIndexPage(x)
	p.Earlier = true
	return p.html()
}

func (p indexPage) html() (html []byte, err error) {
	if p.page, err = newPage("Chaos run "+p.Info.ID, "index.js"); err != nil {
		return nil, fmt.Errorf("render index: %w", err)
	}
	return execute("index.html.tmpl", p)
}

type indexRow struct {
	reports.IndexEntry
	Word, Class string
	Doc, Reason string
	Claims      []claimView // the gravest first
	Folded      []claimView
	Warnings    []reports.Diagnosis
	Highlights  highlights
}

type indexPage struct {
	page
	reports.Index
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
	Build       reports.Build
	Earlier     bool // the page is in the folder of an earlier run
	Others      []EarlierRun
}

// newIndexPage prepares the summary of all bundles.
func newIndexPage(x reports.Index) indexPage {
	proofs := x.Proofs()
	ip := indexPage{Index: x, Overall: statusClass(reports.WorstStatus(proofs)), Highlights: highlightsOfAll(proofs),
		NotExamined: notExamined(proofs), Warnings: mapSlice(warningsOf(proofs), viewWarning)}
	ip.Families = familyLines(proofs)
	ip.Clients = measuredClientsNote(ip.Families)
	if x.Info.Shard != "" {
		ip.NotExamined = append(ip.NotExamined, "The scenarios of the other shards; this is shard "+x.Info.Shard+".")
	}
	if bad := reports.NotPassed(proofs); len(bad) > 0 {
		p := bad[0]
		ip.Lead = fmt.Sprintf("%s %s: %s", p.Status.Word(), p.Evidence.Name(), lead(p))
		ip.Failures = mapSlice(distinctFailures(p), viewFailure)
	}
	var rows []indexRow // the most severe problem first
	for _, e := range slices.SortedStableFunc(slices.Values(x.Bundles),
		func(a, b reports.IndexEntry) int { return reports.WorseProof(a.ProofOrStandIn(), b.ProofOrStandIn()) }) {
		r := reportPage{Proof: e.ProofOrStandIn()}
		r.claims()
		row := indexRow{IndexEntry: e, Word: e.Status.Word(), Class: statusClass(e.Status), Doc: r.Evidence.Doc,
			Reason: r.Proof.Reason(), Claims: slices.Concat(r.App, r.Open, r.Passed, r.Negative), Folded: r.Folded,
			Warnings: r.Proof.Warnings(), Highlights: highlightsOf(r.Proof)}
		if r.Evidence.Variant != "" && !r.Doubtful() {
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
	return ip
}
