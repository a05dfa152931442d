package natstest

import (
	"fmt"
	"slices"
	"strings"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/text"
	"github.com/unibus/unibus/scenarios/internal/app"
	"github.com/unibus/unibus/scenarios/internal/base/subject"
	"github.com/unibus/unibus/scenarios/workload"
)

// This file is the part of [Cluster.Verify] that checks stored data. It compares two histories: v.history, in which a
// proxy recorded the program's traffic, and readBack, which has what the streams held afterwards. The checkers expect a
// single history, so they get the two merged.
//
// A verdict collects the problems of one attempt to verify. A problem that is marked mayPass can go away with time, so
// Verify tries again before it fails the test.

// checkStreams checks the named streams, or all streams if names is empty, and adds the problems to v. It returns
// false if there was no stream to check and v has no definite failure. Verify must not pass on that alone.
func (c *Cluster) checkStreams(v *verdict, readBack *history.History, names []string) bool {
	merged := mergeForCheckers(v.history, readBack)
	var claims []check.Spec
	runChecker := func(claim string, checker check.Checker, onFailure problem) {
		claims = append(claims, check.Of(checker))
		if r := check.Judge(checker, merged); r.Code == check.CodeNotPromised {
			v.add(notExamined("%s", r.Reason))
		} else {
			v.report(claim, c.program.excerpts.annotate(r), onFailure)
		}
	}
	retry, failAtOnce := problem{mayPass: true}, problem{}
	streams := v.selectStreams(merged, names)
	for _, s := range streams {
		if s.Copies { // a mirror, or a stream with sources, which may still be catching up
			runChecker("copy "+s.Name, check.CatchUp{Target: s.Name}, retry)
		}
		if s.Acked > 0 { // it has acknowledged publishes of the program
			runChecker("stream "+s.Name, check.StreamAccounting{Target: s.Name, AsConfigured: true}, failAtOnce)
		}
		v.checkReceived(s, readBack)
		for _, r := range c.program.rules {
			v.checkConsumersDrained(s, r)
		}
	}
	v.checkCoverage(streams, claims, merged)
	return len(streams) > 0 || v.failed()
}

// mergeForCheckers returns the history on which the stream checkers run. It does not modify traffic.
func mergeForCheckers(traffic, readBack *history.History) *history.History {
	recorded := *traffic
	// The deliveries are the program's calls of Cluster.Received, which checkReceived examines separately.
	recorded.Deliveries = nil
	recorded.Traffic = slices.DeleteFunc(slices.Clone(recorded.Traffic), removesFromStream)
	return app.MergeHistories(&recorded, readBack)
}

// checkCoverage adds a problem for each of the streams in which the claims would not notice a loss. TestObjects finds
// that out by removing a message from a copy of h and rerunning the claims.
func (v *verdict) checkCoverage(streams []app.Stream, claims []check.Spec, h *history.History) {
	for _, t := range check.TestObjects(claims, h) {
		covered := t.Judged // the loss was noticed, or the stream had no required message to lose
		if !covered && slices.ContainsFunc(streams, func(s app.Stream) bool { return s.Name == t.Object }) {
			v.add(problem{text: fmt.Sprintf("cannot verify %s: %s; name the other streams in Verify", t.Object, t.Note)})
		}
	}
}

// removesFromStream reports whether x is a purge or deletion that the program made on a stream. These are hidden from
// the checkers, so the removed messages count as lost. KV and object store buckets are exempt, because the client
// library purges them in normal use.
func removesFromStream(x *history.Traffic) bool {
	changesStream := x.Change != nil && x.Change.Consumer == ""
	return changesStream && x.Change.Kind != history.ChangeEdited &&
		!strings.HasPrefix(x.Stream, "KV_") && !strings.HasPrefix(x.Stream, "OBJ_")
}

// selectStreams returns the streams to check. It adds a problem for each named stream that there is nothing to check
// in, and for each stream that has disappeared although the program did not delete it.
func (v *verdict) selectStreams(h *history.History, names []string) (chosen []app.Stream) {
	streams := app.Streams(h)
	for _, name := range names {
		if !slices.ContainsFunc(streams, func(s app.Stream) bool { return s.Name == name && (s.Acked > 0 || s.Copies) }) {
			v.add(problem{text: "cannot verify " + name + ": it has acknowledged no publish of the program"})
		}
	}
	for _, s := range streams {
		deletes := func(x *history.Traffic) bool {
			return x.Change != nil && x.Stream == s.Name && x.Change.Consumer == "" && x.Change.Kind == history.ChangeDeleted
		}
		switch {
		case len(names) > 0 && !slices.Contains(names, s.Name): // not selected
		case s.Status != "": // it was read back
			chosen = append(chosen, s)
		case !slices.ContainsFunc(h.Traffic, deletes):
			v.add(problem{text: text.Sprintf("the stream %s is gone, with %d acknowledged {message|messages}; if it was "+
				"deleted on "+
				"purpose or is in another account, name the other streams in Verify", s.Name, s.Acked)})
		}
	}
	return chosen
}

// checkReceived adds a problem if a stored message of s was never passed to [Cluster.Received]. It applies only if the
// program has reported at least one message of s, and not to work queues, where messages may still be waiting.
func (v *verdict) checkReceived(s app.Stream, readBack *history.History) {
	received := map[uint64]bool{}
	for _, d := range v.history.Deliveries {
		if d.Target == s.Name {
			received[d.Seq] = true
		}
	}
	missing := slices.DeleteFunc(slices.Clone(readBack.Items), func(it history.Item) bool {
		return it.Target != s.Name || received[it.Seq]
	})
	config, err := workload.ReadStream([]byte(s.Config))
	if err != nil || config.StreamConfig.Retention == workload.WorkQueuePolicy {
		return
	}
	if len(received) > 0 && len(missing) > 0 {
		v.add(problem{mayPass: true, text: fmt.Sprintf("%s never received; the first is #%d on %s",
			text.CountOf(len(missing), int(s.Msgs), "{message|messages} of "+s.Name+" {was|were}"),
			missing[0].Seq, missing[0].Key)})
	}
}

// checkConsumersDrained adds a problem for each consumer of s that has delivered a message which matches rule.Each, and
// still has pending or unacknowledged messages. The program must react to such messages, and may not have finished. The
// problem may pass with time, so Verify waits for the consumer.
func (v *verdict) checkConsumersDrained(s app.Stream, rule Rule) {
	for _, c := range s.Consumers {
		deliversCause := func(x *history.Traffic) bool {
			return x.Kind == history.AppDeliver && x.Stream == s.Name && x.Consumer == c.Name &&
				subject.Covers(rule.Each, x.Subject)
		}
		left := c.Pending + uint64(c.AckPending)
		if left > 0 && slices.ContainsFunc(v.history.Traffic, deliversCause) {
			v.add(problem{mayPass: true, text: text.Sprintf("the program has not finished %d {message|messages} of %s/%s: "+
				"keep reading after an error, or raise Options.Patience", left, s.Name, c.Name)})
		}
	}
}
