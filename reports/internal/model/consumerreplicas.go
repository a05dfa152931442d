package model

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/unibus/unibus/reports/history"
)

// replicaParts are those of the state of a consumer's replica: "delivered up to 17/3, ...".
var replicaParts = []struct {
	name string
	text *regexp.Regexp
	lazy bool // only a leader corrects it after a delivery was abandoned
}{
	{"configuration", regexp.MustCompile(`(paused until|described as).*`), false},
	{"last delivery", regexp.MustCompile(`delivered up to \d+/\d+`), false},
	{"unacknowledged messages", regexp.MustCompile(`\d+ unacknowledged`), true},
	{"ack floor", regexp.MustCompile(`acknowledged up to \d+/`), true}, // replicas number redeliveries differently
	{"redelivered messages", regexp.MustCompile(`\d+ redelivered`), true},
}

var streamSequence = regexp.MustCompile(`\d+/`)

// judgeReplicas looks at what each node says about its own replica at the end. Nodes report only
// durable consumers.
func (c *consumer) judgeReplicas() {
	var all []history.Replica
	for _, r := range c.h.Replicas {
		if r.Source == history.SourceConsumers && strings.HasSuffix(r.Target, "/"+c.stream.name+"/"+c.name) {
			all = append(all, r)
		}
	}
	if len(all) == 0 || all[0].At < c.audit || c.stream.alive.To != forever {
		return
	}
	if at := all[0].At; c.deleter(since(at)) != nil {
		c.judgePresence(true, since(at), "the monitoring of a node", nil)
	} else if c.ends(at) > at && !c.ever((*consumerConfig).Paced) {
		slices.SortFunc(all, func(a, b history.Replica) int { return strings.Compare(a.Node, b.Node) })
		c.compareReplicas(all)
	}
}

func (c *consumer) compareReplicas(all []history.Replica) {
	for _, r := range all {
		if !c.demand(consumerDiverged, r.Replicas == len(all), nil, "%v is on %d nodes, but %s counts %d replicas.", c,
			len(all), r.Node, r.Replicas) {
			return
		}
		for _, part := range replicaParts {
			one, other := part.text.FindString(all[0].Digest), part.text.FindString(r.Digest)
			same := c.comparable(one, r.At) == c.comparable(other, r.At) || part.lazy && c.abandons(r.At)
			if !c.demand(consumerDiverged, same, nil, "%v has replicas that disagree on the %s [%s: %s; %s: %s].", c,
				part.name, all[0].Node, all[0].Digest, r.Node, r.Digest) {
				return
			}
		}
	}
}

// abandons reports whether a delivery may have ended without an ack: by max_deliver, or because the
// stream removed its message.
func (c *consumer) abandons(at int64) bool {
	removed := func(e *entry) bool { return e == nil || e.removed.From < min(at, c.released(e, at)) }
	last, _ := c.lastInfo()
	numbers := map[uint64]bool{}
	for _, d := range c.deliveries {
		numbers[d.number] = true
	}
	unseen := last.Delivered.Number > uint64(len(numbers)) || !c.counts(span(c.starts[0].Invoke, at))
	if c.stream.inherits || unseen && slices.ContainsFunc(c.stream.entries, removed) {
		return true // any of them may have been lost on its way
	}
	return c.ever((*consumerConfig).GivesUp) ||
		slices.ContainsFunc(c.deliveries, func(d *delivery) bool { return removed(c.stream.entry(d.seq)) })
}

// comparable moves each sequence of the stream in a text back to the last message that matters to
// the consumer. Each replica passes over gaps and over other subjects at its own pace.
func (c *consumer) comparable(text string, at int64) string {
	return streamSequence.ReplaceAllStringFunc(text, func(seq string) string {
		for _, e := range slices.Backward(c.stream.between(0, number(strings.TrimSuffix(seq, "/")))) {
			if e.must(span(at, at)) && c.owes(e, at) {
				return fmt.Sprint(e.seq, "/")
			}
		}
		return "0/"
	})
}
