package natstest

import (
	"fmt"
	"slices"
	"strings"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/internal/app"
)

// judgeTraffic reports whether the program has done anything that can be judged.
func (c *Cluster) judgeTraffic(v *verdict) bool {
	claims, unexamined := app.Traffic{Follows: c.program.rules, Servers: len(c.cluster.Nodes())}.Claims(v.history)
	var due float64
	for _, claim := range claims {
		r, err := claim.Spec.Run(v.history)
		c.check("judge "+claim.ID, err)
		aspect := check.Aspect(strings.TrimPrefix(claim.ID, "app-"))
		// Only a rule tells a consumer that has died from a test that has fetched enough.
		mayStop := aspect == check.AppReads && len(c.program.rules) == 0
		final := aspect == check.AppDuplicates || aspect == check.AppAckWait || aspect == check.AppKeepsUp
		v.report(claim.ID, r, problem{warning: mayStop || slices.Contains(c.program.allowed, r.Code), mayPass: !final})
		if n, ok := r.Figure(check.FigureRedeliveries); ok {
			due = n
		}
	}
	if due > 0 {
		unexamined = append(unexamined, fmt.Sprintf("%.0f redeliveries, which have not arrived.", due))
	}
	if len(unexamined) > 0 {
		v.add(problem{text: "Not examined:\n" + strings.Join(unexamined, "\n"), warning: true, mayPass: due > 0})
	}
	if slices.ContainsFunc(v.history.Traffic, func(x *history.Traffic) bool { return x.Kind == history.AppFull }) {
		v.add(problem{text: "cannot verify: the program has sent and received more than a million messages"})
	}
	return len(claims) > 0
}
