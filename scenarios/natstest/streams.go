package natstest

import (
	"fmt"
	"slices"
	"strings"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/internal/app"
	"github.com/unibus/unibus/scenarios/internal/base/subject"
	"github.com/unibus/unibus/scenarios/workload"
)

// judgeStreams reports whether there was a stream to verify. No names means all.
func (c *Cluster) judgeStreams(v *verdict, read *history.History, names []string) bool {
	own := *v.history
	own.Deliveries, own.Traffic = nil, slices.DeleteFunc(slices.Clone(own.Traffic), removesFromStream)
	h := app.MergeHistories(&own, read)
	var claims []check.Spec
	judge := func(claim string, checker check.Checker, kind problem) {
		claims = append(claims, check.Of(checker))
		if r := check.Judge(checker, h); r.Code == check.CodeNotPromised {
			v.add(notExamined("%s", r.Reason))
		} else {
			v.report(claim, c.program.excerpts.quote(r), kind)
		}
	}
	all := v.choose(h, names)
	for _, s := range all {
		if s.Copies {
			judge("copy "+s.Name, check.CatchUp{Target: s.Name}, problem{mayPass: true})
		}
		if s.Acked > 0 {
			judge("stream "+s.Name, check.StreamAccounting{Target: s.Name, AsConfigured: true}, problem{})
		}
		v.judgeReceived(s, read)
		for _, r := range c.program.rules {
			v.awaitConsumers(s, r)
		}
	}
	for _, t := range check.TestObjects(claims, h) {
		if !t.Judged && slices.ContainsFunc(all, func(s app.Stream) bool { return s.Name == t.Object }) {
			v.add(problem{text: fmt.Sprintf("cannot verify %s: %s; name the other streams in Verify", t.Object, t.Note)})
		}
	}
	return len(all) > 0 || v.failed()
}

// removesFromStream selects the program's purges and deletions, which are no excuse. Those of buckets
// are: the client library makes them.
func removesFromStream(x *history.Traffic) bool {
	return x.Change != nil && x.Change.Consumer == "" && x.Change.Kind != history.ChangeEdited &&
		!strings.HasPrefix(x.Stream, "KV_") && !strings.HasPrefix(x.Stream, "OBJ_")
}

// choose returns the streams to verify, and fails the test for those that it cannot.
func (v *verdict) choose(h *history.History, names []string) (chosen []app.Stream) {
	all := app.Streams(h)
	for _, name := range names {
		if !slices.ContainsFunc(all, func(s app.Stream) bool { return s.Name == name && (s.Acked > 0 || s.Copies) }) {
			v.add(problem{text: "cannot verify " + name + ": it has acknowledged no publish of the program"})
		}
	}
	for _, s := range all {
		deletes := func(x *history.Traffic) bool {
			return x.Change != nil && x.Stream == s.Name && x.Change.Consumer == "" && x.Change.Kind == history.ChangeDeleted
		}
		switch {
		case len(names) > 0 && !slices.Contains(names, s.Name):
		case s.Status != "":
			chosen = append(chosen, s)
		case !slices.ContainsFunc(h.Traffic, deletes):
			v.add(problem{text: fmt.Sprintf("the stream %s is gone, with %d acknowledged messages; if it was deleted on "+
				"purpose or is in another account, name the other streams in Verify", s.Name, s.Acked)})
		}
	}
	return chosen
}

// judgeReceived demands every stored message, if the program reports what it receives. The rest of
// a work queue may wait.
func (v *verdict) judgeReceived(s app.Stream, read *history.History) {
	received := map[uint64]bool{}
	for _, d := range v.history.Deliveries {
		if d.Target == s.Name {
			received[d.Seq] = true
		}
	}
	missing := slices.DeleteFunc(slices.Clone(read.Items), func(it history.Item) bool {
		return it.Target != s.Name || received[it.Seq]
	})
	own, err := workload.ReadStream([]byte(s.Config))
	if err == nil && len(received) > 0 && len(missing) > 0 && own.StreamConfig.Retention != workload.WorkQueuePolicy {
		v.add(problem{mayPass: true, text: fmt.Sprintf("%d of %d messages of %s were never received; the first is #%d on %s",
			len(missing), s.Msgs, s.Name, missing[0].Seq, missing[0].Key)})
	}
}

// awaitConsumers waits for those that the program reads, and that have causes of a rule left.
func (v *verdict) awaitConsumers(s app.Stream, rule Rule) {
	for _, c := range s.Consumers {
		left := c.Pending + uint64(c.AckPending)
		if left > 0 && slices.ContainsFunc(v.history.Traffic, func(x *history.Traffic) bool {
			return x.Kind == history.AppDeliver && x.Stream == s.Name && x.Consumer == c.Name &&
				subject.Covers(rule.Each, x.Subject)
		}) {
			v.add(problem{mayPass: true, text: fmt.Sprintf("the program has not finished %d messages of %s/%s: "+
				"keep reading after an error, or raise Options.Patience", left, s.Name, c.Name)})
		}
	}
}
