package natstest

import (
	"slices"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
)

// judgeTraffic reports whether the program has done anything that can be judged.
func (c *Cluster) judgeTraffic(v *verdict) (judged bool) {
	for _, checker := range c.trafficCheckers() {
		r := check.Judge(checker, v.history)
		if r.Code == check.CodeNoOps {
			continue
		}
		judged = true
		// Only a rule tells a consumer that has died from a test that has fetched enough.
		mayStop := checker.Aspect == check.AppReads && len(c.program.rules) == 0
		final := slices.Contains([]check.Aspect{check.AppDuplicates, check.AppAckWait, check.AppKeepsUp}, checker.Aspect)
		v.report("app-"+string(checker.Aspect), r,
			problem{warning: mayStop || slices.Contains(c.program.allowed, r.Code), mayPass: !final})
		if due, _ := r.Figure(check.FigureRedeliveries); due > 0 && checker.Aspect == check.AppDuplicates {
			p := notExamined("%g redeliveries have not arrived.", due)
			p.mayPass = true
			v.add(p)
		}
	}
	if slices.ContainsFunc(v.history.Traffic, func(x *history.Traffic) bool { return x.Kind == history.AppFull }) {
		v.add(problem{text: "cannot verify: the program has sent and received more than a million messages"})
	}
	return judged
}

func (c *Cluster) trafficCheckers() []check.Application {
	all := []check.Application{{Aspect: check.AppDuplicates}, {Aspect: check.AppPublishes}, {Aspect: check.AppAckWait},
		{Aspect: check.AppReconnects, Servers: len(c.cluster.Nodes())}, {Aspect: check.AppReads}, {Aspect: check.AppKeepsUp}}
	for _, r := range c.program.rules {
		all = append(all, check.Application{Aspect: check.AppFollows, Rule: &r})
	}
	return all
}
