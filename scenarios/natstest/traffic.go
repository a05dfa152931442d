package natstest

import (
	"fmt"
	"slices"
	"strings"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/internal/app"
)

// This file is the part of [Cluster.Verify] that checks how the program behaves as a client, from the traffic that a
// proxy recorded. Each claim covers one aspect, such as duplicates or whether the program keeps reading. A verdict
// collects the problems. A problem fails the test unless it is a warning. If it is marked mayPass, it can go away with
// time, so Verify tries again before it fails.

// checkTraffic runs the checkers on the program's recorded traffic, and adds the problems to v. It reports whether
// there was anything to check.
func (c *Cluster) checkTraffic(v *verdict) bool {
	claims, unchecked := app.Traffic{Follows: c.program.rules, Servers: len(c.cluster.Nodes())}.Claims(v.history)
	var pendingRedeliveries float64
	for _, claim := range claims {
		r, err := claim.Spec.Run(v.history)
		c.check("check "+claim.ID, err)
		aspect := check.Aspect(strings.TrimPrefix(claim.ID, "app-"))
		// Without a rule, a consumer that has died looks the same as a test that has fetched all it needs. So it is only a
		// warning if the program stops reading.
		mayStop := aspect == check.AppReads && len(c.program.rules) == 0
		// Waiting cannot undo a failure of these aspects.
		permanent := aspect == check.AppDuplicates || aspect == check.AppAckWait || aspect == check.AppKeepsUp
		v.report(claim.ID, r, problem{warning: mayStop || slices.Contains(c.program.allowed, r.Code), mayPass: !permanent})
		if n, ok := r.Figure(check.FigureRedeliveries); ok {
			pendingRedeliveries = n
		}
	}
	if pendingRedeliveries > 0 {
		unchecked = append(unchecked, fmt.Sprintf("%.0f redeliveries, which have not arrived.", pendingRedeliveries))
	}
	if len(unchecked) > 0 {
		v.add(problem{text: "Not checked:\n" + strings.Join(unchecked, "\n"), warning: true,
			mayPass: pendingRedeliveries > 0})
	}
	// An AppFull entry means that the proxy has stopped recording.
	if slices.ContainsFunc(v.history.Traffic, func(x *history.Traffic) bool { return x.Kind == history.AppFull }) {
		v.add(problem{text: "cannot verify: the program has sent and received more than a million messages"})
	}
	return len(claims) > 0
}
