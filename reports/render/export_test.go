package render

import "github.com/unibus/unibus/reports"

// OnTerminal is the table and the headline on a terminal of that width.
func OnTerminal(proofs []reports.Proof, columns int, colour bool) string {
	s := screen{columns, colour}
	return s.table(proofs, Claims) + s.headline(proofs, func(reports.Proof) string { return "" })
}

// HeadlineTimes is the line of times at the top of a report.
func HeadlineTimes(p reports.Proof) string { return highlightsOf(p).Times() }

// LogTime is exported for the external tests.
var LogTime = logTime
