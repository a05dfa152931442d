package semantics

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
	AckNone     = "none"
	AckAll      = "all"
	AckExplicit = "explicit"

	DeliverAll            = "all"
	DeliverLast           = "last"
	DeliverBySequence     = "by_start_sequence"
	DeliverByTime         = "by_start_time"
	DeliverLastPerSubject = "last_per_subject"
)

// ConsumerConfig is the configuration of a consumer. A limit is off unless it is positive.
type ConsumerConfig struct {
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

// Waits returns the least and the most time between two deliveries of a message without an ack.
func (c *ConsumerConfig) Waits() (least, most int64) {
	if len(c.BackOff) > 0 {
		return max(1, slices.Min(c.BackOff)), slices.Max(c.BackOff)
	}
	wait := cmp.Or(c.AckWait, int64(30*time.Second))
	return wait, wait
}

// Subjects returns the filters, in whichever field they are.
func (c *ConsumerConfig) Subjects() []string {
	if len(c.Filters) > 0 {
		return c.Filters
	}
	return []string{cmp.Or(c.Filter, ">")}
}

// Selects reports whether the filters certainly match a subject. "" is an unknown one.
func (c *ConsumerConfig) Selects(subject string) bool {
	return slices.ContainsFunc(c.Subjects(), func(f string) bool {
		return f == ">" || subject != "" && history.Matches(f, subject)
	})
}

// MaySelect reports whether the filters may match a subject. "" is an unknown one.
func (c *ConsumerConfig) MaySelect(subject string) bool { return subject == "" || c.Selects(subject) }

// Collides reports whether two consumers select a common subject.
func (c *ConsumerConfig) Collides(o *ConsumerConfig) bool {
	return slices.ContainsFunc(c.Subjects(), func(f string) bool {
		return slices.ContainsFunc(o.Subjects(), func(g string) bool { return FiltersCollide(f, g) })
	})
}

// FiltersCollide reports whether two filters match a common subject.
func FiltersCollide(f, g string) bool {
	a, moreF, _ := strings.Cut(f, ".")
	b, moreG, _ := strings.Cut(g, ".")
	if a == "" || b == "" {
		return a == b
	}
	if a == ">" || b == ">" {
		return true
	}
	tokensCollide := a == b || a == "*" || b == "*"
	return tokensCollide && FiltersCollide(moreF, moreG)
}

// AwaitsAcks reports whether only an answer to its ack subject settles a delivery.
func (c *ConsumerConfig) AwaitsAcks() bool {
	return c.AckPolicy == AckExplicit || c.AckPolicy == AckAll
}

// GivesUp reports whether the consumer has a max_deliver.
func (c *ConsumerConfig) GivesUp() bool { return c.MaxDeliver > 0 }

// Paced reports whether the consumer may hold a message back. Its info counts that one nowhere.
func (c *ConsumerConfig) Paced() bool { return c.ReplayPolicy == "original" }

// Pushes reports whether it is a push consumer.
func (c *ConsumerConfig) Pushes() bool { return c.DeliverSubject != "" }

// Wait is how long the consumer waits for the ack of the nth delivery.
func (c *ConsumerConfig) Wait(n uint64) int64 {
	if len(c.BackOff) == 0 {
		return c.AckWait
	}
	return c.BackOff[min(int(n), len(c.BackOff))-1]
}

// Grants reports whether a server's configuration is the one that was asked for.
func (c *ConsumerConfig) Grants(asked *ConsumerConfig) bool {
	return c.Description == asked.Description && slices.Equal(c.Subjects(), asked.Subjects()) &&
		c.AckPolicy == cmp.Or(asked.AckPolicy, AckNone) && c.DeliverPolicy == cmp.Or(asked.DeliverPolicy, DeliverAll) &&
		c.StartSeq == asked.StartSeq && c.HeadersOnly == asked.HeadersOnly && c.DeliverSubject == asked.DeliverSubject &&
		max(c.MaxDeliver, 0) == max(asked.MaxDeliver, 0) && slices.Equal(c.BackOff, asked.BackOff) &&
		c.MaxAckPending == cmp.Or(asked.MaxAckPending, c.MaxAckPending)
}

// String lists the options that are on: "ack_explicit, filter_subject, max_deliver".
func (c *ConsumerConfig) String() string {
	var on []string
	for option, is := range map[string]bool{
		fmt.Sprint("R", c.Replicas): c.Replicas > 0, "deliver_" + c.DeliverPolicy: c.DeliverPolicy != DeliverAll,
		"ephemeral": c.Durable == "", "mem_storage": c.Memory, "push": c.Pushes(), "flow_control": c.FlowControl,
		"filter_subject": c.Filter != "", "filter_subjects": len(c.Filters) > 0, "max_deliver": c.GivesUp(),
		"backoff": len(c.BackOff) > 0, "max_ack_pending": c.MaxAckPending > 0, "inactive_threshold": c.Inactive > 0,
		"replay_original": c.Paced(), c.PriorityPolicy: c.PriorityPolicy != "",
	} {
		if is {
			on = append(on, option)
		}
	}
	slices.Sort(on)
	return strings.Join(append([]string{"ack_" + c.AckPolicy}, on...), ", ")
}
