package reports

import (
	"encoding/json"
	"slices"

	"github.com/unibus/unibus/reports/check"
)

// A costTable has a line for each work, and a column for each figure.
type costTable struct {
	Figures []string
	Lines   []costLine
}

type costLine struct {
	Work  string
	Cells map[string]*check.CostRow // by figure
}

// costTables begins a new table where a work has no figure in common with those before.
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
