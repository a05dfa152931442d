package main

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"

	"github.com/unibus/unibus/reports"
)

// compareColumns has a table for each column that the plan puts beside another.
func (n *night) compareColumns(m reports.Matrix) (tables []reports.Beside, problems []error) {
	for i, c := range n.plan {
		other := slices.IndexFunc(m.Columns, func(o reports.MatrixColumn) bool { return o.Build == c.Beside })
		if other < 0 {
			continue
		}
		table, errs := c.Compare(m.Columns[i].Proofs, m.Columns[other].Proofs)
		problems = append(problems, errs...)
		if len(table.Rows) > 0 {
			tables = append(tables, table)
		}
	}
	return tables, problems
}

// drawBeside prints the table on the terminal.
func drawBeside(w io.Writer, table reports.Beside) {
	_, _ = fmt.Fprintf(w, "\nWhat each fault costs an application: %s / %s\n", table.Build, table.Other)
	tw := tabwriter.NewWriter(w, 0, 2, 2, ' ', 0)
	_, _ = fmt.Fprintln(tw, "scenario\tfault\t"+strings.Join(table.Figures, "\t"))
	notes := []string{table.Rule}
	for _, row := range table.Rows {
		_, _ = fmt.Fprint(tw, row.Scenario+"\t"+row.Fault)
		for _, pair := range row.Pairs {
			_, _ = fmt.Fprintf(tw, "\t%g / %g", pair.Own, pair.Other)
			switch {
			case pair.Worse:
				_, _ = fmt.Fprint(tw, " WORSE")
			case pair.Traded:
				_, _ = fmt.Fprint(tw, " trade")
			}
		}
		_, _ = fmt.Fprintln(tw)
		for _, trade := range row.Trades {
			if note := "Trade at " + row.Fault + ", " + trade; !slices.Contains(notes, note) {
				notes = append(notes, note)
			}
		}
	}
	_ = tw.Flush() // a table on the terminal
	_, _ = fmt.Fprintln(w, strings.Join(notes, "\n"))
}
