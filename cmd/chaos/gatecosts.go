package main

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"
	"text/tabwriter"

	"github.com/unibus/unibus/reports/check"
)

// costColumns fit a terminal.
const costColumns = 5

// A costTable has works with the same figures.
type costTable struct{ works, figures []string }

// costTables has a line for each work, and a column for each figure.
func costTables(rows []check.CostRow) string {
	if len(rows) == 0 {
		return ""
	}
	tables, cells := []*costTable{{}}, map[[2]string]string{}
	for _, r := range rows {
		t := tables[len(tables)-1]
		isNewWork, isNewFigure := !slices.Contains(t.works, r.Work), !slices.Contains(t.figures, r.Figure)
		if isNewWork && isNewFigure {
			t = &costTable{}
			tables = append(tables, t)
		}
		if isNewWork {
			t.works = append(t.works, r.Work)
		}
		if isNewFigure {
			t.figures = append(t.figures, r.Figure)
		}
		cells[[2]string{r.Work, r.Figure}] = costCell(r)
	}
	var b strings.Builder
	w := tabwriter.NewWriter(&b, 0, 2, 2, ' ', 0) // a builder takes every write
	for _, t := range tables {
		for figures := range slices.Chunk(t.figures, costColumns) {
			_, _ = fmt.Fprintln(w, "\nwork\t"+strings.Join(figures, "\t"))
			for _, work := range t.works {
				line := work
				for _, figure := range figures {
					line += "\t" + cmp.Or(cells[[2]string{work, figure}], "-")
				}
				_, _ = fmt.Fprintln(w, line)
			}
		}
	}
	_ = w.Flush()
	return "What one operation costs, with the earlier figure in brackets:\n" + b.String() + "\n"
}

func costCell(r check.CostRow) string {
	cell := shortNumber(r.Now)
	if r.Before != 0 {
		cell += " (" + shortNumber(r.Before) + ")"
	}
	if r.Now > r.Limit {
		cell += " ABOVE " + shortNumber(r.Limit)
	}
	return cell
}

func shortNumber(v float64) string {
	switch size := math.Abs(v); {
	case size >= 10_000:
		return fmt.Sprintf("%.0fk", v/1000)
	case size >= 10:
		return fmt.Sprintf("%.0f", v)
	}
	return fmt.Sprintf("%.2f", v)
}
