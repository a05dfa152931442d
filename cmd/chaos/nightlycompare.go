package main

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"

	"github.com/unibus/unibus/reports/render"
)

// This file reports how much each fault disrupts clients on one build, compared with another build of the same nightly
// run. The plan has one column for each build.

// compareColumns compares each column with the reference build that the plan names in its "beside" field. It
// returns a table for each comparison, and the problems that the comparisons found. results has the same columns as the
// plan, in the same order.
func (n *nightlyRun) compareColumns(results render.Matrix) (tables []render.Beside, problems []error) {
	for i, column := range n.plan {
		reference := slices.IndexFunc(results.Columns, func(o render.MatrixColumn) bool {
			return o.Build == column.Beside
		})
		if reference < 0 { // the column has no reference build
			continue
		}
		table, errs := column.Compare(results.Columns[i].Proofs, results.Columns[reference].Proofs)
		problems = append(problems, errs...)
		if len(table.Rows) > 0 {
			tables = append(tables, table)
		}
	}
	return tables, problems
}

// printComparison prints a table from compareColumns. It marks the regressions that the plan accepts.
func printComparison(w io.Writer, table render.Beside) {
	_, _ = fmt.Fprintf(w, "\nImpact of each fault on an application: %s / %s\n", table.Build, table.Other)
	tw := tabwriter.NewWriter(w, 0, 2, 2, ' ', 0)
	_, _ = fmt.Fprintln(tw, "scenario\tfault\t"+strings.Join(table.Figures, "\t"))
	notes := []string{table.Rule} // Rule says when a figure counts as worse
	for _, row := range table.Rows {
		_, _ = fmt.Fprint(tw, row.Scenario+"\t"+row.Fault)
		for _, pair := range row.Pairs { // one figure, of this build and of the reference build
			_, _ = fmt.Fprintf(tw, "\t%g / %g", pair.Own, pair.Other)
			switch {
			case pair.Worse:
				_, _ = fmt.Fprint(tw, " WORSE")
			case pair.Traded: // a regression that the plan accepts
				_, _ = fmt.Fprint(tw, " accepted")
			}
		}
		_, _ = fmt.Fprintln(tw)
		for _, trade := range row.Trades {
			if note := "Accepted regression at " + row.Fault + ", " + trade; !slices.Contains(notes, note) {
				notes = append(notes, note)
			}
		}
	}
	_ = tw.Flush() // a write error does not change the result
	_, _ = fmt.Fprintln(w, strings.Join(notes, "\n"))
}
