package load

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/base/subject"
	"github.com/unibus/unibus/scenarios/traffic"
	"github.com/unibus/unibus/scenarios/workload"
)

// This file defines the workloads that read with ordered consumers and that create durable consumers. A [Definition]
// pairs test clients with claims: statements that a checker decides from the run's history. A [Spec] is one use of a
// workload in a plan: Do names the workload, and To its stream. A specBuilder turns a Spec into a [Load], the clients
// and claims for one run.

// OrderedConsumer is the name of the workload that reads a stream with ordered consumers.
const OrderedConsumer = "ordered-consumer"

// OrderedOptions configures the [OrderedConsumer] workload. All fields except Clients are consumer
// settings of the JetStream API.
type OrderedOptions struct {
	Clients  int             `json:"clients,omitempty" max:"5000" doc:"the number of clients"`
	Filter   string          `json:"filter_subject,omitempty" doc:"the subject to read; default: all"`
	Filters  []string        `json:"filter_subjects,omitempty" doc:"several subjects to read"`
	Policy   string          `json:"deliver_policy,omitempty" doc:"the consumers' deliver policy"`
	Seq      uint64          `json:"opt_start_seq,omitempty" doc:"for by_start_sequence"`
	Time     time.Time       `json:"opt_start_time,omitzero" doc:"for by_start_time"`
	Inactive faults.Duration `json:"inactive_threshold,omitempty" doc:"the idle time before deletion; default: 30s"`
}

var deliverPolicies = []string{"all", "new", "last", "last_per_subject", "by_start_sequence", "by_start_time"}

// orderedStartDelay postpones the faults if the deliver policy is not "all", to give the consumers
// time to start.
const orderedStartDelay = 4 * time.Second

func (o OrderedOptions) filters() []string {
	if o.Filter != "" {
		return []string{o.Filter}
	}
	return o.Filters
}

// check returns an error if the server would reject a consumer with these options.
func (o OrderedOptions) check() error {
	switch {
	case !slices.Contains(deliverPolicies, cmp.Or(o.Policy, "all")):
		return fmt.Errorf("deliver_policy cannot be %q: use %s", o.Policy, strings.Join(deliverPolicies, ", "))
	case (o.Policy == "by_start_sequence") != (o.Seq > 0):
		return errors.New("opt_start_seq and 'deliver_policy: by_start_sequence' must be set together")
	case (o.Policy == "by_start_time") == o.Time.IsZero():
		return errors.New("opt_start_time and 'deliver_policy: by_start_time' must be set together")
	case o.Filter != "" && len(o.Filters) > 0:
		return errors.New("filter_subject and filter_subjects cannot be combined: remove one")
	}
	for i, f := range o.filters() {
		if !subject.Valid(f) || subject.Overlap(o.filters()[:i], []string{f}) {
			return fmt.Errorf("the filter %q is not a valid subject, or overlaps another filter", f)
		}
	}
	return nil
}

// config returns the consumer settings as JetStream API JSON, or "" if none is set.
func (o OrderedOptions) config() string {
	if o.Policy == "" && len(o.filters()) == 0 && o.Inactive == 0 {
		return ""
	}
	if o.Policy == "last_per_subject" && len(o.filters()) == 0 {
		o.Filter = ">" // the server requires a filter with this policy
	}
	// Omit Clients, and shadow Inactive so that it is encoded in nanoseconds.
	o.Clients = 0
	encoded, _ := json.Marshal(struct { // cannot fail for these types
		OrderedOptions
		Inactive int64 `json:"inactive_threshold,omitempty"`
	}{OrderedOptions: o, Inactive: int64(o.Inactive)})
	return string(encoded)
}

func orderedConsumer() Definition {
	return define(Definition{
		Name: OrderedConsumer, To: ToStream, Default: traffic.OrdersStream,
		Traits: ReadOnly | Optional, acceptsUserStream: true,
		Doc: "reads a stream with ordered consumers; each receives every matching message, once and in order",
		Features: []Feature{feature("ordered consumers", func(w *workload.OrderedConsumer) string { return w.Target },
			check.Consumers{}, check.Followed{}).forKind("ordered")},
		// The cheaper specs that exploration, the search with many short simulated runs, uses for this workload.
		explorationSpecs: []Spec{NewSpec(Publish, "FOLLOWED", lightPublishers(1)),
			NewSpec(OrderedConsumer, "FOLLOWED", ReaderOptions{Clients: 1})},
	}, OrderedOptions{Clients: traffic.Followers}, buildOrderedConsumer)
}

func buildOrderedConsumer(o OrderedOptions, b *specBuilder) (Load, error) {
	stream := b.To
	if declared := b.userStream(stream); declared != nil && declared.StreamConfig.Retention == workload.WorkQueuePolicy {
		return Load{}, errors.New("a work queue does not allow ordered consumers: use 'consume', or read a mirror")
	}
	w := &workload.OrderedConsumer{Target: stream, Clients: o.Clients, Config: o.config()}
	// Record these deliveries under their own kind, so that the claim checks only them against this configuration.
	if w.Config != "" {
		w.Kind = fmt.Sprint("ordered_", b.index+1)
	}
	// orderedClaims already allows for removals and operator actions, so Load.Claims must not weaken its claims.
	l := Load{Clients: clients(w), needsNoAdapting: everyClaim,
		claims: func(r *engine.Run) []reports.Claim { return b.orderedClaims(r, w) }}
	if cmp.Or(o.Policy, "all") != "all" {
		l.BeforeFaults = []engine.Step{engine.Hold("the ordered consumers begin", orderedStartDelay)}
	}
	return l, o.check()
}

// orderedClaims returns the strongest claim about the ordered consumers that the run supports. Only if nothing is ever
// removed from the stream can the claim require every published message. There is no claim if a step replaced the
// stream.
func (b *specBuilder) orderedClaims(r *engine.Run, w *workload.OrderedConsumer) []reports.Claim {
	stream := b.To
	// change.description is "" if no step of the plan has purged, reconfigured or replaced the stream.
	change := findOperatorChange(r, b.isInScope, []string{stream})
	switch {
	case change.replacedStream:
		r.NotExamined(fmt.Sprintf("The ordered consumers of %s: %s.", stream, change.description))
		return nil
	case w.Config != "":
		return []reports.Claim{engine.Claim("ordered-consumer", "The ordered consumers receive exactly the messages that "+
			"match their filters, from their start position onwards, once and in order.",
			check.Followed{Target: stream, MinClients: w.Clients, Kind: w.Kind, Config: w.Config})}
	case change.description == "" && b.holdsExactlyWhatWasPublished() && !b.earlierSpecReadsOtherStream():
		return []reports.Claim{traffic.Followed(stream, w.Clients)}
	}
	return []reports.Claim{engine.Claim("ordered-consumer",
		"The ordered consumers receive every message that the stream still has, once and in order.",
		check.Followed{Target: stream, MinClients: w.Clients, MinDeliveries: b.minOps(100)})}
}

// earlierSpecReadsOtherStream reports whether an earlier ordered-consumer spec reads a different stream. The
// claim from [traffic.Followed] would confuse the clients of the two specs.
func (b *specBuilder) earlierSpecReadsOtherStream() bool {
	return slices.ContainsFunc(b.earlierSpecs(), func(s Spec) bool { return s.Do == b.Do && s.To != b.To })
}

// holdsExactlyWhatWasPublished reports whether only test clients write to the stream, nothing is removed from it, and
// message IDs prevent duplicates.
func (b *specBuilder) holdsExactlyWhatWasPublished() bool {
	writers := b.writers()
	if len(writers) == 0 || !slices.Contains([]string{Publish, Fill, Append}, writers[0].Do) {
		return false
	}
	applicationMayWrite := b.Context.App
	omitsMessageIDs := slices.ContainsFunc(b.writerOptions(), func(p PublishOptions) bool { return p.NoID })
	return !applicationMayWrite && b.whyRemoves() == "" && !omitsMessageIDs
}

// RateOptions configures the workloads that have a fixed number of clients.
type RateOptions struct {
	Rate float64 `json:"rate,omitempty" max:"10000" doc:"operations per second for each client"`
}

// consumers defines the workload that creates and updates durable consumers.
func consumers() Definition {
	return define(Definition{
		Name: "consumers", To: ToStream, Default: "READ",
		Doc: "creates and updates durable consumers; every confirmed consumer still responds at the end",
	}, RateOptions{Rate: 10}, func(o RateOptions, b *specBuilder) (Load, error) {
		w := &workload.Durables{Target: b.To, Rate: o.Rate}
		// With no consumer created, the claim is inconclusive (Needs). With a consumer missing, it fails (Bounds).
		noneMissing := check.Measured{Names: []string{w.Name()},
			Needs: []check.Bound{check.AtLeast("created", 1)}, Bounds: []check.Bound{check.AtMost("missing", 0)}}
		return Load{Clients: clients(w), WriteTarget: b.To,
			claims: b.readBackClaim("consumers-kept", "Every consumer that was created still responds.", noneMissing)}, nil
	})
}

// readBackClaim returns a claim about measurements that the clients record when they read back. In exploration it
// returns nil. There, a bad measurement already fails the claim that the read-back succeeds, and stored findings refer
// to that claim.
func (b *specBuilder) readBackClaim(id, text string, m check.Measured) func(*engine.Run) []reports.Claim {
	if b.Context.Exploring {
		return nil
	}
	return fixedClaims(engine.Claim(id, text, m))
}
