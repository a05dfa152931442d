package model

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/unibus/unibus/reports/history"
)

// Values of a consumer's policies.
const (
	ackNone     = "none"
	ackAll      = "all"
	ackExplicit = "explicit"

	deliverAll            = "all"
	deliverLast           = "last"
	deliverBySequence     = "by_start_sequence"
	deliverByTime         = "by_start_time"
	deliverLastPerSubject = "last_per_subject"
)

// consumerConfig is the configuration of a consumer. A limit is off unless it is positive.
type consumerConfig struct {
	Durable        string    `json:"durable_name"`
	Description    string    `json:"description"`
	DeliverPolicy  string    `json:"deliver_policy"`
	StartSeq       uint64    `json:"opt_start_seq"`
	StartTime      time.Time `json:"opt_start_time"`
	AckPolicy      string    `json:"ack_policy"`
	AckWait        int64     `json:"ack_wait"`
	BackOff        []int64   `json:"backoff"`
	MaxDeliver     int       `json:"max_deliver"`
	MaxAckPending  int       `json:"max_ack_pending"`
	Filter         string    `json:"filter_subject"`
	Filters        []string  `json:"filter_subjects"`
	ReplayPolicy   string    `json:"replay_policy"`
	HeadersOnly    bool      `json:"headers_only"`
	Inactive       int64     `json:"inactive_threshold"`
	Replicas       int       `json:"num_replicas"`
	Memory         bool      `json:"mem_storage"`
	PriorityPolicy string    `json:"priority_policy"`
	DeliverSubject string    `json:"deliver_subject"`
	FlowControl    bool      `json:"flow_control"`
}

// consumerRequest creates or updates a consumer.
type consumerRequest struct {
	Config *consumerConfig `json:"config"`
	Action string          `json:"action"`
}

func (c *consumerConfig) filters() []string {
	if len(c.Filters) > 0 {
		return c.Filters
	}
	return []string{cmp.Or(c.Filter, ">")}
}

// selects reports whether the filters certainly match a subject. "" is an unknown one.
func (c *consumerConfig) selects(subject string) bool {
	return slices.ContainsFunc(c.filters(), func(f string) bool {
		return f == ">" || subject != "" && history.Matches(f, subject)
	})
}

func (c *consumerConfig) maySelect(subject string) bool { return subject == "" || c.selects(subject) }

// collides reports whether two consumers select a common subject.
func (c *consumerConfig) collides(o *consumerConfig) bool {
	return slices.ContainsFunc(c.filters(), func(f string) bool {
		return slices.ContainsFunc(o.filters(), func(g string) bool { return filtersCollide(f, g) })
	})
}

func filtersCollide(f, g string) bool {
	a, moreF, _ := strings.Cut(f, ".")
	b, moreG, _ := strings.Cut(g, ".")
	if a == "" || b == "" {
		return a == b
	}
	return a == ">" || b == ">" || (a == b || a == "*" || b == "*") && filtersCollide(moreF, moreG)
}

// awaitsAcks reports whether only an answer to its ack subject settles a delivery.
func (c *consumerConfig) awaitsAcks() bool {
	return c.AckPolicy == ackExplicit || c.AckPolicy == ackAll
}

func (c *consumerConfig) givesUp() bool { return c.MaxDeliver > 0 }

// paced reports whether the consumer may hold a message back. Its info counts that one nowhere.
func (c *consumerConfig) paced() bool { return c.ReplayPolicy == "original" }

func (c *consumerConfig) pushes() bool { return c.DeliverSubject != "" }

// wait is how long the consumer waits for the ack of the nth delivery.
func (c *consumerConfig) wait(n uint64) int64 {
	if len(c.BackOff) == 0 {
		return c.AckWait
	}
	return c.BackOff[min(int(n), len(c.BackOff))-1]
}

// grants reports whether a server's configuration is the one that was asked for.
func (c *consumerConfig) grants(asked *consumerConfig) bool {
	return c.Description == asked.Description && slices.Equal(c.filters(), asked.filters()) &&
		c.AckPolicy == cmp.Or(asked.AckPolicy, ackNone) && c.DeliverPolicy == cmp.Or(asked.DeliverPolicy, deliverAll) &&
		c.StartSeq == asked.StartSeq && c.HeadersOnly == asked.HeadersOnly && c.DeliverSubject == asked.DeliverSubject &&
		max(c.MaxDeliver, 0) == max(asked.MaxDeliver, 0) && slices.Equal(c.BackOff, asked.BackOff) &&
		c.MaxAckPending == cmp.Or(asked.MaxAckPending, c.MaxAckPending)
}

// String lists the options that are on: "ack_explicit, filter_subject, max_deliver".
func (c *consumerConfig) String() string {
	var on []string
	for option, is := range map[string]bool{
		fmt.Sprint("R", c.Replicas): c.Replicas > 0, "deliver_" + c.DeliverPolicy: c.DeliverPolicy != deliverAll,
		"ephemeral": c.Durable == "", "mem_storage": c.Memory, "push": c.pushes(), "flow_control": c.FlowControl,
		"filter_subject": c.Filter != "", "filter_subjects": len(c.Filters) > 0, "max_deliver": c.givesUp(),
		"backoff": len(c.BackOff) > 0, "max_ack_pending": c.MaxAckPending > 0, "inactive_threshold": c.Inactive > 0,
		"replay_original": c.paced(), c.PriorityPolicy: c.PriorityPolicy != "",
	} {
		if is {
			on = append(on, option)
		}
	}
	slices.Sort(on)
	return strings.Join(append([]string{"ack_" + c.AckPolicy}, on...), ", ")
}
