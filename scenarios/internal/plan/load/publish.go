package load

import (
	"errors"
	"fmt"
	"maps"
	"regexp"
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
	"github.com/unibus/unibus/sut/cluster"
)

// This file defines the workload that publishes to a stream, and the setup that it shares with the fill workload. A
// [Definition] pairs test clients with claims: statements that a checker decides from the run's history.
//
// The methods of call look at one workload entry of a plan, whose To names the stream. If the user declared that
// stream, the publishers adapt to it; otherwise they create it. Exploration, the search with many short simulated
// runs, uses the same workload and sets Context.Exploring.

// Names of the workloads that publish to any stream.
const (
	Publish = "publish"
	Fill    = "fill"
)

// PublishOptions configures the [Publish] workload.
type PublishOptions struct {
	Clients  int               `json:"clients,omitempty" max:"5000" doc:"the number of clients"`
	Rate     float64           `json:"rate,omitempty" max:"1000000" doc:"messages per second for each client"`
	Size     int               `json:"size,omitempty" max:"67108864" doc:"the message size in bytes"`
	Repeat   float64           `json:"repeat,omitempty" max:"1" doc:"the share of messages that are published again"`
	Subjects []string          `json:"subjects,omitempty" doc:"subjects to use in turn; default: all of the stream's"`
	Headers  map[string]string `json:"headers,omitempty" doc:"the headers of every message"`
	TTL      faults.Duration   `json:"ttl,omitempty" doc:"the per-message TTL; the stream needs allow_msg_ttl"`
	NoID     bool              `json:"no_id,omitempty" doc:"leave out Nats-Msg-Id: a retry may then be stored twice"`
}

func publish() Definition {
	return define(Definition{
		Name: Publish, Former: "stream", To: ToStream, Default: traffic.OrdersStream, Traits: ExpiresMessages,
		acceptsUserStream: true,
		Doc:               "publishes with message IDs; the stream keeps every acknowledged message, once and in order",
		Features: []Feature{
			feature("publish to a stream", func(w *workload.Streams) string { return w.Target }, check.StreamAccounting{}),
			feature("deduplication of message ids", func(w *workload.Streams) string { return targetIf(w.Repeat > 0, w.Target) },
				check.Deduplication{}),
		},
		explorationSpecs: []Spec{NewSpec(Publish, "", lightPublishers(2)),
			NewSpec(OrderedConsumer, "", ReaderOptions{Clients: 1})},
	}, PublishOptions{Clients: traffic.Publishers, Rate: traffic.PublishRate, Size: traffic.PayloadBytes},
		func(o PublishOptions, c *specBuilder) (Load, error) {
			w := &workload.Streams{Publishers: o.Clients, Rate: o.Rate, Repeat: o.Repeat, NoID: o.NoID}
			l, err := c.setUpPublishers(w, o)
			l.Clients = clients(w)
			l.WriteTarget = c.To
			cs := []reports.Claim{c.intactClaim()}
			if o.Repeat > 0 {
				cs = append(cs, traffic.Deduplicated(c.To))
			}
			// Exploration also claims here that the stream itself is kept. For other plans, package promise does that.
			if c.Context.Exploring && c.userStream(c.To) == nil {
				l.Clients = append(l.Clients, &workload.Described{Streams: []string{c.To}})
				const keepsStart = true // nothing removes the stream's oldest messages
				cs = append(cs, traffic.Kept(c.To, keepsStart))
			}
			l.claims = fixedClaims(cs...)
			return l, err
		})
}

func lightPublishers(n int) PublishOptions { return PublishOptions{Clients: n, Rate: 30, Size: 64} }

// setUpPublishers does the setup shared by publish and fill. It configures w, and returns a Load without
// clients or claims. The claim from intactClaim is marked as staying valid, because package promise
// adapts it to whatever removes messages.
func (c *specBuilder) setUpPublishers(w *workload.Streams, o PublishOptions) (Load, error) {
	w.Target = c.To
	w.Subjects = c.subjects()
	w.Use = o.Subjects
	w.PayloadBytes = o.Size
	w.Headers = o.Headers
	w.TTL = time.Duration(o.TTL)
	stream := c.userStream(c.To)
	if len(o.Subjects) == 0 && (!c.Context.Exploring || stream != nil) {
		w.Follow = true // publish to the subjects that the stream has at the time, even after an update
		w.Filters = c.filters()
	}
	// Only a server that guards its clock keeps messages with a maximum age through a clock fault.
	if c.Context.Exploring && c.Context.Kind.Server().Promises(cluster.GuardsClock) {
		w.MaxAge = MaxAge
	}
	// Load.Claims weakens the claims if whyRemoves is set, and withdraws them if whyUnchecked is set, except for the
	// claims that staysValid selects.
	l := Load{ReadsBack: true, ComparedStreams: c.replicaNames(c.To), whyRemoves: c.whyRemoves(),
		staysValid: func(x reports.Claim) bool { return x.ID == c.intactClaim().ID }}
	if stream != nil && stream.StreamConfig.Duplicates > 0 && stream.StreamConfig.Duplicates < dedupWindow {
		l.whyUnchecked = fmt.Sprintf("it forgets a message id after %v", stream.StreamConfig.Duplicates)
	}
	return l, c.checkMessages(o)
}

// dedupWindow is the duplicate window that [check.Deduplication] assumes.
const dedupWindow = 2 * time.Minute

// intactClaim returns the claim that the stream keeps every acknowledged message.
func (c *specBuilder) intactClaim() reports.Claim {
	minOps := c.minOps(100)
	if writers := c.writers(); !slices.ContainsFunc(writers, func(i int) bool { return c.all[i].Do == Publish }) {
		minOps = 1 // a fill may publish fewer than 100 messages
	}
	return traffic.Intact(c.To, minOps)
}

// whyRemoves explains how the stream removes published messages by itself, or returns "".
func (c *specBuilder) whyRemoves() string {
	if declared := c.userStream(c.To); declared != nil && declared.Deletes() != "" {
		return declared.Deletes()
	}
	if slices.ContainsFunc(c.writerOptions(), func(p PublishOptions) bool {
		return p.TTL > 0 || p.Headers["Nats-TTL"] != "" || p.Headers["Nats-Rollup"] != ""
	}) {
		return "its messages expire or replace others"
	}
	return ""
}

// subjects returns the subjects of the user's stream or, if there is none, the subjects with which
// the publishers create the stream.
func (c *specBuilder) subjects() []string {
	if declared := c.userStream(c.To); declared != nil {
		if len(declared.Subjects) == 0 {
			return []string{c.To} // nats-server's default
		}
		return declared.Subjects
	}
	var all []string
	for _, p := range c.writerOptions() {
		if len(p.Subjects) == 0 {
			p.Subjects = []string{strings.ToLower(c.To) + ".>"}
		}
		all = append(all, p.Subjects...)
	}
	return subject.RemoveCovered(all)
}

// writerOptions returns the options of every spec that writes to the stream, read as
// PublishOptions.
func (c *specBuilder) writerOptions() (all []PublishOptions) {
	for _, i := range c.writers() {
		all = append(all, decodeLeniently[PublishOptions](c.all[i].Args))
	}
	return all
}

// filters returns the subject filters that apply to the stream, initially or after a step: those of
// consumers, mirrors, sources and the subject transform. Publishers need them, because subjects
// made only by filling in the stream's wildcards would never match.
func (c *specBuilder) filters() (all []string) {
	for _, o := range c.Context.Objects {
		all = append(all, o.Filters(c.To)...)
	}
	for _, s := range c.all {
		if s.Do == OrderedConsumer && s.To == c.To {
			all = append(all, decodeLeniently[OrderedOptions](s.Args).filters()...)
		}
	}
	for _, s := range c.Context.Steps {
		if s.Target.Stream == c.To {
			// A step that updates a consumer has the new settings under "set". decodeLeniently decodes only the fields named
			// here.
			set := decodeLeniently[struct {
				Set struct {
					One  string   `json:"filter_subject"`
					Many []string `json:"filter_subjects"`
				}
			}](s.Args).Set
			all = append(append(all, set.Many...), set.One)
		}
	}
	return slices.DeleteFunc(all, func(s string) bool { return s == "" })
}

// validHeader matches a header name: printable ASCII without spaces or colons.
var validHeader = regexp.MustCompile(`^[!-9;-~]+$`)

// checkMessages returns an error if the message options are invalid, or if the stream would reject
// every message.
func (c *specBuilder) checkMessages(p PublishOptions) error {
	for _, s := range p.Subjects {
		if !subject.Valid(s) {
			return fmt.Errorf("%q is not a valid subject", s)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(p.Headers)) {
		switch {
		case !validHeader.MatchString(name) || strings.ContainsAny(p.Headers[name], "\r\n"):
			return fmt.Errorf("invalid header %q: the name must have no space or colon, and the value must be one line", name)
		case strings.EqualFold(name, "Nats-Msg-Id"):
			return errors.New("the clients set Nats-Msg-Id themselves: use 'repeat' to publish an id again")
		case name == "Nats-TTL" && p.TTL > 0:
			return errors.New("'ttl' and the header Nats-TTL cannot be combined: remove one")
		}
	}
	if p.NoID && p.Repeat > 0 {
		return errors.New("'repeat' tests deduplication by message ID, but 'no_id' omits the IDs: remove one")
	}
	if p.TTL > 0 && time.Duration(p.TTL) < time.Second {
		return fmt.Errorf("ttl is %v, but nats-server requires at least 1s", p.TTL)
	}
	if declared := c.userStream(c.To); declared != nil && !c.isUpdatedByStep() { // an update may make them acceptable
		return declared.Refuses(p.Subjects, p.Size, p.TTL > 0 || p.Headers["Nats-TTL"] != "")
	}
	return nil
}

// isUpdatedByStep reports whether a step may update the stream's configuration.
func (c *specBuilder) isUpdatedByStep() bool {
	return slices.ContainsFunc(c.Context.Steps, func(s engine.StepSpec) bool {
		return s.Target.Stream == c.To && s.Target.Consumer == "" &&
			len(decodeLeniently[struct{ Set map[string]any }](s.Args).Set) > 0
	})
}
