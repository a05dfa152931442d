package semantics

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/unibus/unibus/reports/history"
)

// Values of a consumer's ack_policy and deliver_policy.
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

// ConsumerConfig is the configuration of a JetStream consumer, as far as the checkers use it. A
// limit is off unless it is positive. Durations are nanoseconds.
type ConsumerConfig struct {
	Durable           string    `json:"durable_name"`
	Description       string    `json:"description"`
	DeliverPolicy     string    `json:"deliver_policy"`
	StartSeq          uint64    `json:"opt_start_seq"`
	StartTime         time.Time `json:"opt_start_time"`
	AckPolicy         string    `json:"ack_policy"`
	AckWait           int64     `json:"ack_wait"`
	BackOff           []int64   `json:"backoff"`
	MaxDeliver        int       `json:"max_deliver"`
	MaxAckPending     int       `json:"max_ack_pending"`
	Filter            string    `json:"filter_subject"`
	Filters           []string  `json:"filter_subjects"`
	ReplayPolicy      string    `json:"replay_policy"`
	HeadersOnly       bool      `json:"headers_only"`
	InactiveThreshold int64     `json:"inactive_threshold"`
	Replicas          int       `json:"num_replicas"`
	Memory            bool      `json:"mem_storage"`
	PriorityPolicy    string    `json:"priority_policy"`
	DeliverSubject    string    `json:"deliver_subject"`
	FlowControl       bool      `json:"flow_control"`
	DeliverGroup      string    `json:"deliver_group"`
	SampleFrequency   string    `json:"sample_freq"`
	RateLimit         uint64    `json:"rate_limit_bps"`
	MaxBatch          int64     `json:"max_batch"`
	MaxExpires        int64     `json:"max_expires"`
	MaxBytes          int64     `json:"max_bytes"`

	Metadata map[string]string `json:"metadata"`
}

// AckWaitRange returns the shortest and longest ack wait of any delivery, from backoff or ack_wait. An
// unset ack_wait counts as the server's default.
func (c *ConsumerConfig) AckWaitRange() (least, most int64) {
	if len(c.BackOff) > 0 {
		return max(1, slices.Min(c.BackOff)), slices.Max(c.BackOff)
	}
	wait := c.Wait(1)
	return wait, wait
}

// Subjects returns the consumer's filters, from filter_subjects or filter_subject. It returns ">"
// for an unfiltered consumer.
func (c *ConsumerConfig) Subjects() []string {
	if len(c.Filters) > 0 {
		return c.Filters
	}
	return []string{cmp.Or(c.Filter, ">")}
}

// Selects reports whether the filters certainly match a subject. An empty subject is unknown.
func (c *ConsumerConfig) Selects(subject string) bool {
	return slices.ContainsFunc(c.Subjects(), func(f string) bool {
		return f == ">" || subject != "" && history.Matches(f, subject)
	})
}

// MaySelect reports whether the filters may match a subject. An empty subject is unknown.
func (c *ConsumerConfig) MaySelect(subject string) bool { return subject == "" || c.Selects(subject) }

// FiltersOverlap reports whether two consumers select a common subject.
func (c *ConsumerConfig) FiltersOverlap(o *ConsumerConfig) bool {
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

// AwaitsAcks reports whether a delivery stays pending until a client responds on its ack subject.
func (c *ConsumerConfig) AwaitsAcks() bool {
	return c.AckPolicy == AckExplicit || c.AckPolicy == AckAll
}

// HasMaxDeliver reports whether the consumer has a max_deliver.
func (c *ConsumerConfig) HasMaxDeliver() bool { return c.MaxDeliver > 0 }

// ReplaysOriginal reports whether the replay policy may delay a message. Consumer info does not count a
// message while it is delayed.
func (c *ConsumerConfig) ReplaysOriginal() bool { return c.ReplayPolicy == "original" }

// IsPush reports whether the consumer is a push consumer.
func (c *ConsumerConfig) IsPush() bool { return c.DeliverSubject != "" }

// Wait returns the ack wait of the nth delivery of a message, counting from 1. An unset ack_wait
// counts as the server's default.
func (c *ConsumerConfig) Wait(n uint64) int64 {
	if len(c.BackOff) == 0 {
		const defaultAckWait = 30 * time.Second
		return cmp.Or(c.AckWait, int64(defaultAckWait))
	}
	return c.BackOff[min(int(n), len(c.BackOff))-1]
}

// MatchesRequested reports whether c, as returned by a server, matches the requested configuration. It allows for the
// server's defaults. It ignores the replica count, which follows the stream's, and the priority policy.
func (c *ConsumerConfig) MatchesRequested(want *ConsumerConfig) bool {
	sameLimit := func(got, wanted int64) bool { return wanted <= 0 || got == wanted } // the server may impose a limit
	sameLimits := sameLimit(c.InactiveThreshold, want.InactiveThreshold) && sameLimit(c.MaxBatch, want.MaxBatch) &&
		c.MaxExpires == max(want.MaxExpires, 0) && c.MaxBytes == max(want.MaxBytes, 0) && c.RateLimit == want.RateLimit
	sameDelivery := c.Wait(1) == want.Wait(1) && c.StartTime.Equal(want.StartTime) &&
		c.DeliverGroup == want.DeliverGroup && c.ReplaysOriginal() == want.ReplaysOriginal() &&
		c.SampleFrequency == want.SampleFrequency
	return sameLimits && sameDelivery && c.Memory == want.Memory && c.hasMetadataOf(want) &&
		c.Description == want.Description && slices.Equal(c.Subjects(), want.Subjects()) &&
		c.AckPolicy == cmp.Or(want.AckPolicy, AckNone) && c.DeliverPolicy == cmp.Or(want.DeliverPolicy, DeliverAll) &&
		c.StartSeq == want.StartSeq && c.HeadersOnly == want.HeadersOnly && c.DeliverSubject == want.DeliverSubject &&
		max(c.MaxDeliver, 0) == max(want.MaxDeliver, 0) && slices.Equal(c.BackOff, want.BackOff) &&
		c.MaxAckPending == cmp.Or(want.MaxAckPending, c.MaxAckPending)
}

// hasMetadataOf reports whether c has exactly the metadata of want, apart from the keys that the server sets.
func (c *ConsumerConfig) hasMetadataOf(want *ConsumerConfig) bool {
	for _, metadata := range []map[string]string{c.Metadata, want.Metadata} {
		for key := range metadata {
			if !isServerMetadata(key) && c.Metadata[key] != want.Metadata[key] {
				return false
			}
		}
	}
	return true
}

// String lists the enabled options, for example "ack_explicit, filter_subject, max_deliver".
func (c *ConsumerConfig) String() string {
	var enabled []string
	for option, isSet := range map[string]bool{
		fmt.Sprint("R", c.Replicas): c.Replicas > 0, "deliver_" + c.DeliverPolicy: c.DeliverPolicy != DeliverAll,
		"ephemeral": c.Durable == "", "mem_storage": c.Memory, "push": c.IsPush(), "flow_control": c.FlowControl,
		"filter_subject": c.Filter != "", "filter_subjects": len(c.Filters) > 0, "max_deliver": c.HasMaxDeliver(),
		"backoff": len(c.BackOff) > 0, "max_ack_pending": c.MaxAckPending > 0, "inactive_threshold": c.InactiveThreshold > 0,
		"replay_original": c.ReplaysOriginal(), c.PriorityPolicy: c.PriorityPolicy != "",
	} {
		if isSet {
			enabled = append(enabled, option)
		}
	}
	slices.Sort(enabled)
	return strings.Join(append([]string{"ack_" + c.AckPolicy}, enabled...), ", ")
}
