package render

import (
	"fmt"
	"slices"
	"strings"

	"github.com/unibus/unibus/reports"
)

// MatrixHTML is the page of a matrix. It refers to no other file, so it can be published alone.
const MatrixHTML = "matrix.html"

// Matrix compares builds that had the same faults.
type Matrix struct {
	Command string // runs it again
	Columns []MatrixColumn
	Night   *Night // nil for a single run
}

// MatrixColumn is what one build did.
type MatrixColumn struct {
	Build  string // such as "nats-server@v2.15.3"
	Proofs []reports.Proof
}

// MatrixRow is one scenario. Its proofs are in the order of the columns, nil where it was not run.
type MatrixRow struct {
	Scenario, Doc string
	Proofs        []*reports.Proof
}

// Rows lists the scenarios in the order in which they were run, without negative controls.
func (m Matrix) Rows() []MatrixRow {
	var rows []MatrixRow
	for i, c := range m.Columns {
		for _, p := range c.Proofs {
			ev := p.Evidence
			if ev.Variant != "" {
				continue
			}
			at := slices.IndexFunc(rows, func(r MatrixRow) bool { return r.Scenario == ev.Scenario })
			if at < 0 {
				at = len(rows)
				rows = append(rows, MatrixRow{ev.Scenario, ev.Doc, make([]*reports.Proof, len(m.Columns))})
			}
			rows[at].Proofs[i] = &p
		}
	}
	return rows
}

type matrixPage struct {
	page
	Matrix
	Heads []matrixHead
	Rows  []matrixRow
	Run   reports.Evidence // of the last proof
	News  []string         // cells that differ from their last night
}

type matrixHead struct {
	Name        string // "nats-server 2.15.2"
	Notes       string // address of the release notes, or ""
	Passed, All int
	Controls    int // negative controls, which have no rows
}

// Parts are the pieces of the name between which a line may break.
func (h matrixHead) Parts() []string { return strings.SplitAfter(h.Name, "+") }

// Total is the number of scenarios that the terminal and the index of the build count.
func (h matrixHead) Total() int { return h.All + h.Controls }

type matrixRow struct {
	MatrixRow
	Cells []matrixCell
}

type matrixCell struct {
	Build       string
	Word, Class string
	Highlights  highlights
	Failed      []reports.ClaimResult
	Why         string // of a run that did not pass
	NotExamined []string
	New         bool
	Earlier     []Outcome
}

// HTML draws the page.
func (m Matrix) HTML() ([]byte, error) {
	title := "Which release of nats-server survives what"
	if slices.ContainsFunc(m.Columns, func(c MatrixColumn) bool { return !strings.HasPrefix(c.Build, "nats-server@") }) {
		title = "Which build survives what"
	}
	base, err := newPage(title, "index.js")
	if err != nil {
		return nil, fmt.Errorf("render matrix: %w", err)
	}
	p := matrixPage{page: base, Matrix: m}
	for _, c := range m.Columns {
		h := matrixHead{Name: strings.Replace(c.Build, "@v", " ", 1)}
		if _, version, ok := strings.Cut(c.Build, "nats-server@"); ok {
			h.Notes = "https://github.com/nats-io/nats-server/releases/tag/" + version
		}
		for _, proof := range c.Proofs {
			if proof.Evidence.Variant != "" {
				h.Controls++
			}
		}
		p.Heads = append(p.Heads, h)
	}
	for _, r := range m.Rows() {
		row := matrixRow{MatrixRow: r}
		for i, proof := range r.Proofs {
			cell := matrixCell{Build: p.Heads[i].Name}
			if proof != nil {
				p.Run = proof.Evidence
				cell.fill(*proof)
				if news := m.Night.annotate(&cell, OutcomeOf(m.Columns[i].Build, *proof)); news != "" {
					p.News = append(p.News, news)
				}
				p.Heads[i].All++
				if proof.Status == reports.StatusPass {
					p.Heads[i].Passed++
				}
			}
			row.Cells = append(row.Cells, cell)
		}
		p.Rows = append(p.Rows, row)
	}
	return execute("matrix.html.tmpl", p)
}

func (c *matrixCell) fill(p reports.Proof) {
	c.Word, c.Class = p.Status.Word(), statusClass(p.Status)
	c.Highlights, c.Failed, c.NotExamined = highlightsOf(p), p.Failed(), p.Evidence.NotExamined
	if p.Status != reports.StatusPass {
		c.Why = p.Reason()
	}
}
