package render

import (
	"encoding/json"
	"slices"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
)

// This file lays out the cost tables of the HTML report (html.go). A cost claim measures the resources that one
// workload uses, such as syncs or CPU time.

// A costTable shows cost measurements in a report, with a row for each workload and a column for each metric (figure).
type costTable struct {
	Figures []string
	Lines   []costLine
}

// A costLine is the table row of one workload.
type costLine struct {
	Work  string
	Cells map[string]*check.CostRow // by figure; despite its name, a CostRow is a single measurement
}

// costTables arranges the results of the cost claims into tables. It starts a new table when a workload shares no
// metric with the current table.
func costTables(claims []reports.ClaimResult) (tables []costTable) {
	for _, c := range claims {
		var cost check.Cost
		// Skip the claims of other checkers.
		if c.Claim.Spec.Checker != cost.Name() || json.Unmarshal(c.Claim.Spec.Params, &cost) != nil {
			continue
		}
		cells := cost.Rows(c.Result)
		if len(cells) == 0 {
			continue
		}
		if len(tables) == 0 || !slices.ContainsFunc(cells, tables[len(tables)-1].hasColumn) {
			tables = append(tables, costTable{})
		}
		tables[len(tables)-1].add(cells)
	}
	return tables
}

func (t *costTable) hasColumn(r check.CostRow) bool { return slices.Contains(t.Figures, r.Figure) }

// add appends one workload's measurements as a table row, and adds any missing columns.
func (t *costTable) add(cells []check.CostRow) {
	line := costLine{cells[0].Work, map[string]*check.CostRow{}}
	for _, r := range cells {
		line.Cells[r.Figure] = &r
		if !t.hasColumn(r) {
			t.Figures = append(t.Figures, r.Figure)
		}
	}
	t.Lines = append(t.Lines, line)
}
