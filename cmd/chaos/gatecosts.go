package main

import (
	"fmt"
	"math"
	"strings"

	"github.com/dustin/go-humanize/english"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/text"
)

// changedCosts formats the cost figures that exceed their limit, or that moved in either direction by more than
// half of the allowed increase. Smaller changes are treated as noise.
func changedCosts(rows []check.CostRow) string {
	if len(rows) == 0 {
		return ""
	}
	var b strings.Builder
	changed := 0
	for _, r := range rows {
		moved := r.Before != 0 && math.Abs(r.Now-r.Before) > (r.Limit-r.Before)/2 // rows for leaks have no Before
		if moved || r.Now > r.Limit {
			changed++
			fmt.Fprintf(&b, "%-13s %s %s: %s (was %s, limit %s)\n", "cost", r.Work, r.Figure, text.Number(r.Now),
				text.Number(r.Before), text.Number(r.Limit))
		}
	}
	fmt.Fprintf(&b, "%-13s %d of %s changed; the report of the 'cost' scenario lists them all\n", "cost", changed,
		english.Plural(len(rows), "measurement", ""))
	return b.String()
}
