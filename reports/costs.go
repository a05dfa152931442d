package reports

import (
	"encoding/json"
	"slices"

	"github.com/unibus/unibus/reports/check"
)

// A costTable shows cost measurements in a report, with a row for each workload and a column for each metric (figure).
type costTable struct {
	Figures []string
	Lines   []costLine
}

type costLine struct {
	Work  string
	Cells map[string]*check.CostRow // by figure
}

// costTables arranges the results of the cost claims into tables. It starts a new table when a workload shares no
// metric with the current table.
func costTables(claims []ClaimResult) (tables []costTable) {
	for _, c := range claims {
		var cost check.Cost
		if c.Claim.Spec.Checker != cost.Name() || json.Unmarshal(c.Claim.Spec.Params, &cost) != nil {
			continue
		}
		rows := cost.Rows(c.Result)
		if len(rows) == 0 {
			continue
		}
		if len(tables) == 0 || !slices.ContainsFunc(rows, tables[len(tables)-1].hasColumn) {
			tables = append(tables, costTable{})
		}
		tables[len(tables)-1].add(rows)
	}
	return tables
}

func (t *costTable) hasColumn(r check.CostRow) bool { return slices.Contains(t.Figures, r.Figure) }

// add appends one workload's measurements as a table row, and adds any missing columns.
func (t *costTable) add(rows []check.CostRow) {
	line := costLine{rows[0].Work, map[string]*check.CostRow{}}
	for _, r := range rows {
		line.Cells[r.Figure] = &r
		if !t.hasColumn(r) {
			t.Figures = append(t.Figures, r.Figure)
		}
	}
	t.Lines = append(t.Lines, line)
}
