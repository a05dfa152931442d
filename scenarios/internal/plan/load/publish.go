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
// [Definition] pairs test clients with claims: statements that a checker decides from the run's history. A specBuilder
// builds the [Load] for one of the plan's workloads (a spec), whose stream is b.To.
//
// If the plan declares the stream (userStream), the publishers must adapt to it: they use its subjects and its
// consumers' filters, and the claims must allow for its limits. Otherwise they create the stream. Exploration, the
// search with many short simulated runs, uses the same workload and sets Context.Exploring.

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

func (p PublishOptions) hasTTL() bool { return p.TTL > 0 || p.Headers["Nats-TTL"] != "" }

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
	}, PublishOptions{Clients: traffic.Publishers, Rate: traffic.PublishRate, Size: traffic.PayloadBytes}, buildPublish)
}

func buildPublish(o PublishOptions, b *specBuilder) (Load, error) {
	stream := b.To
	w := &workload.Streams{Publishers: o.Clients, Rate: o.Rate, Repeat: o.Repeat, NoID: o.NoID}
	l, err := b.setUpPublishers(w, o)
	l.Clients = clients(w)
	l.WriteTarget = stream
	claims := []reports.Claim{b.intactClaim()}
	if o.Repeat > 0 {
		claims = append(claims, traffic.Deduplicated(stream))
	}
	// Exploration also claims here that the stream is never recreated or reconfigured. For other plans, package promise
	// does that.
	if b.Context.Exploring && b.userStream(stream) == nil {
		infoRecorder := &workload.Described{Streams: []string{stream}}
		l.Clients = append(l.Clients, infoRecorder)
		const keepsStart = true // nothing removes the stream's oldest messages
		claims = append(claims, traffic.Kept(stream, keepsStart))
	}
	l.claims = fixedClaims(claims...)
	return l, err
}

func lightPublishers(n int) PublishOptions { return PublishOptions{Clients: n, Rate: 30, Size: 64} }

// setUpPublishers does the setup shared by publish and fill. It configures w, and returns a Load without
// clients or claims.
func (b *specBuilder) setUpPublishers(w *workload.Streams, o PublishOptions) (Load, error) {
	w.Target = b.To
	w.Subjects = b.subjects() // the stream's subjects
	w.Use = o.Subjects        // the subjects to publish to, if not all
	w.PayloadBytes = o.Size
	w.Headers = o.Headers
	w.TTL = time.Duration(o.TTL)
	stream := b.userStream(b.To)
	if len(o.Subjects) == 0 && (!b.Context.Exploring || stream != nil) {
		w.Follow = true // publish to the subjects that the stream has at the time, even after an update
		w.Filters = b.filters()
	}
	// Only a server that guards its clock keeps messages with a maximum age through a clock fault.
	if b.Context.Exploring && b.Context.Kind.Server().Promises(cluster.GuardsClock) {
		w.MaxAge = MaxAge
	}
	l := Load{ReadsBack: true, ComparedStreams: b.replicaNames(b.To), whyRemoves: b.whyRemoves()}
	// Load.Claims weakens or withdraws the claims if the stream may remove messages. It must skip intactClaim, which
	// package promise adapts instead.
	l.needsNoAdapting = func(claim reports.Claim) bool { return claim.ID == b.intactClaim().ID }
	if stream != nil && stream.StreamConfig.Duplicates > 0 && stream.StreamConfig.Duplicates < dedupWindow {
		l.whyUncheckable = fmt.Sprintf("it forgets a message id after %v", stream.StreamConfig.Duplicates)
	}
	return l, b.checkMessages(o)
}

// dedupWindow is the duplicate window that [check.Deduplication] assumes.
const dedupWindow = 2 * time.Minute

// intactClaim returns the claim that the stream keeps every acknowledged message.
func (b *specBuilder) intactClaim() reports.Claim {
	minOps := b.minOps(100)
	if !slices.ContainsFunc(b.writers(), func(s Spec) bool { return s.Do == Publish }) {
		minOps = 1 // a fill may publish fewer than 100 messages
	}
	return traffic.Intact(b.To, minOps)
}

// whyRemoves explains how the stream removes published messages by itself, or returns "".
func (b *specBuilder) whyRemoves() string {
	if declared := b.userStream(b.To); declared != nil && declared.Deletes() != "" {
		return declared.Deletes()
	}
	expiresOrRollsUp := func(p PublishOptions) bool { return p.hasTTL() || p.Headers["Nats-Rollup"] != "" }
	if slices.ContainsFunc(b.writerOptions(), expiresOrRollsUp) {
		return "its messages expire or replace others"
	}
	return ""
}

// subjects returns the subjects of the user's stream or, if there is none, the subjects with which
// the publishers create the stream.
func (b *specBuilder) subjects() []string {
	if declared := b.userStream(b.To); declared != nil {
		if len(declared.Subjects) == 0 {
			return []string{b.To} // nats-server's default
		}
		return declared.Subjects
	}
	var all []string
	for _, p := range b.writerOptions() {
		if len(p.Subjects) == 0 {
			p.Subjects = []string{strings.ToLower(b.To) + ".>"}
		}
		all = append(all, p.Subjects...)
	}
	return subject.RemoveCovered(all)
}

// writerOptions returns the options of every spec that writes to the stream, read as
// PublishOptions.
func (b *specBuilder) writerOptions() (all []PublishOptions) {
	for _, writer := range b.writers() {
		all = append(all, decodeLeniently[PublishOptions](writer.Args))
	}
	return all
}

// filters returns the subject filters that apply to the stream, initially or after a step: those of
// consumers, mirrors, sources and the subject transform. Publishers need them, because subjects
// made only by filling in the stream's wildcards would never match.
func (b *specBuilder) filters() (all []string) {
	for _, o := range b.Context.Objects {
		all = append(all, o.Filters(b.To)...)
	}
	for _, s := range b.allSpecs {
		if s.Do == OrderedConsumer && s.To == b.To {
			all = append(all, decodeLeniently[OrderedOptions](s.Args).filters()...)
		}
	}
	for _, s := range b.Context.Steps {
		if s.Target.Stream == b.To {
			update := updatedSettings[filterSettings](s)
			all = append(all, update.FilterSubjects...)
			all = append(all, update.FilterSubject)
		}
	}
	return slices.DeleteFunc(all, func(s string) bool { return s == "" })
}

type filterSettings struct {
	FilterSubject  string   `json:"filter_subject"`
	FilterSubjects []string `json:"filter_subjects"`
}

// updatedSettings decodes the new settings of a step that updates a stream or consumer. It returns the zero value for
// a step without settings.
func updatedSettings[Settings any](step engine.StepSpec) Settings {
	return decodeLeniently[struct{ Set Settings }](step.Args).Set
}

// validHeader matches a header name: printable ASCII without spaces or colons.
var validHeader = regexp.MustCompile(`^[!-9;-~]+$`)

// checkMessages returns an error if the message options are invalid, or if the stream would reject
// every message.
func (b *specBuilder) checkMessages(p PublishOptions) error {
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
	if declared := b.userStream(b.To); declared != nil && !b.isUpdatedByStep() { // an update may make them acceptable
		return declared.Refuses(p.Subjects, p.Size, p.hasTTL())
	}
	return nil
}

// isUpdatedByStep reports whether a step may update the stream's configuration.
func (b *specBuilder) isUpdatedByStep() bool {
	return slices.ContainsFunc(b.Context.Steps, func(s engine.StepSpec) bool {
		return s.Target.Stream == b.To && s.Target.Consumer == "" && len(updatedSettings[map[string]any](s)) > 0
	})
}
