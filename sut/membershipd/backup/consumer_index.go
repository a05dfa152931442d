package backup

import (
	"slices"

	"github.com/nats-io/nats-server/v2/server/gsl"
)

// A consumerIndex finds the consumers whose filters select a subject. Work queues often have one consumer for each
// subject, so trying every consumer for every message would take quadratic time.
type consumerIndex struct {
	consumers []*consumerInfo
	byFilter  *gsl.GenericSublist[int] // positions in consumers
}

func newConsumerIndex(consumers []*consumerInfo) consumerIndex {
	x := consumerIndex{consumers: consumers, byFilter: gsl.NewSublist[int]()}
	for i, c := range consumers {
		for _, filter := range c.filters() {
			_ = x.byFilter.Insert(filter, i) // an invalid filter selects nothing
		}
	}
	return x
}

// selecting returns the consumers whose filters select the subject, in their original order.
func (x consumerIndex) selecting(subject string) []*consumerInfo {
	var positions []int
	x.byFilter.Match(subject, func(i int) { positions = append(positions, i) })
	slices.Sort(positions)
	var found []*consumerInfo
	for _, i := range slices.Compact(positions) { // several filters of one consumer can select the subject
		found = append(found, x.consumers[i])
	}
	return found
}

// filters returns the consumer's subject filters, or ">" if it has none.
func (c *consumerInfo) filters() []string {
	switch {
	case c.config.FilterSubject != "":
		return []string{c.config.FilterSubject}
	case len(c.config.FilterSubjects) > 0:
		return c.config.FilterSubjects
	}
	return []string{">"}
}

func byName(consumers []*consumerInfo) map[string]*consumerInfo {
	named := make(map[string]*consumerInfo, len(consumers))
	for _, c := range consumers {
		named[c.Name] = c
	}
	return named
}
