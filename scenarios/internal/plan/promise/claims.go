package promise

import (
	"encoding/json"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/dustin/go-humanize/english"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/app"
	"github.com/unibus/unibus/scenarios/internal/base/inventory"
	"github.com/unibus/unibus/scenarios/traffic"
	"github.com/unibus/unibus/sut/cluster"
)

// This file selects the claims about a plan's streams and consumers after a run. A claim is a statement that a checker
// from package check decides from the recorded history. Which claims are fair depends on the configuration: a stream
// with max_msgs, for example, may drop old messages, and must do so.
//
// The configuration that counts is the last one that observers recorded during the run, which
// [claimBuilder.finalDescription] returns. A stream's Target is its name in the history. A copy is a mirror or a stream
// with sources, and its origins are the streams that it copies from.

// Claims returns the workloads' claims, adapted to their streams' configuration, followed by the
// claims about the plan's streams and consumers. It reports to r whatever cannot be checked. Claim
// IDs are not necessarily unique; see [load.NumberDuplicateIDs].
func (p Promises) Claims(r *engine.Run, workloadClaims []reports.Claim) []reports.Claim {
	c := &claimBuilder{Promises: p, all: p.streams()}
	r.Rec.Last(func(h *history.History) {
		c.h = h
		c.appStreams = app.Streams(h)
		for _, claim := range workloadClaims {
			c.addWorkloadClaim(claim)
		}
		for _, s := range c.all {
			c.addMessageClaims(s)
			c.addConsumerClaims(s)
			c.addStreamClaims(s)
		}
		c.addReplicaClaims(cluster.Spec{Config: r.Scenario.Cluster.Config, Topology: p.Topology}.Encrypted())
		c.addApplicationClaims()
		c.addDeliveryGapClaim()
		c.addFailedPublishClaim()
	})
	for _, o := range p.Objects {
		if _, left := o.PlacedIn(p.layout()); left != "" {
			c.noteNotChecked("The placement of %s: the test ignores %s, because the cluster has no such nodes.", o.Stream, left)
		}
	}
	for _, sentence := range c.notChecked {
		r.NotExamined(sentence)
	}
	return c.claims
}

// A claimBuilder collects the claims about one run.
type claimBuilder struct {
	Promises
	all        streams
	h          *history.History
	appStreams []app.Stream // the streams that the user's application used

	claims     []reports.Claim
	notChecked []string // sentences for the report, on what was not checked and why
}

// noteNotChecked notes for the report that something was not checked.
func (c *claimBuilder) noteNotChecked(sentence string, args ...any) {
	c.notChecked = append(c.notChecked, fmt.Sprintf(sentence, args...))
}

var notInID = regexp.MustCompile(`[^a-z0-9_]+`)

// claimID joins parts into a claim ID such as "consumer-orders-billing".
func claimID(parts ...string) string {
	return notInID.ReplaceAllString(strings.ToLower(strings.TrimSuffix(strings.Join(parts, "-"), ")")), "-")
}

// addIfPromised adds a claim with the first checker that applies to the history, meaning that it
// does not return [check.CodeNotPromised]. The checkers must be ordered from strongest to weakest.
// If the strongest does not apply, its reason is reported as not checked, and the claim's text is
// qualified. If none applies, no claim is added.
func (c *claimBuilder) addIfPromised(id, text string, checkers ...check.Checker) {
	for i, checker := range checkers {
		r := check.Judge(checker, c.h)
		if r.Code != check.CodeNotPromised {
			c.claims = append(c.claims, engine.Claim(id, text, checker))
			return
		}
		if i == 0 {
			c.noteNotChecked("%s", r.Reason)
			text += " This could be checked only in part."
		}
	}
}

// addCopyClaim adds the claim that a mirror or sourcing stream catches up with its origins. If name
// is in CopiesComplete, there is no fallback to a partial check.
func (c *claimBuilder) addCopyClaim(target, name string) {
	text := target + " catches up: it gets every matching message from its origin streams, once and in order."
	if slices.Contains(c.CopiesComplete, name) {
		c.claims = append(c.claims, engine.Claim(claimID("copy", target), text, check.CatchUp{Target: target}))
	} else {
		c.addIfPromised(claimID("copy", target), text,
			check.CatchUp{Target: target}, check.CatchUp{Target: target, Partly: true})
	}
}

// addWorkloadClaim adds a claim that a workload made. Two kinds of claim about an observed stream
// are treated specially. A metadata claim is dropped, because addStreamClaims makes one. An
// accounting claim about published messages is changed to allow the removals that the stream's
// configuration explains, or dropped if the plan allows loss.
func (c *claimBuilder) addWorkloadClaim(claim reports.Claim) {
	var params check.StreamAccounting
	_ = json.Unmarshal(claim.Spec.Params, &params) // for other checkers, only Target is used
	s := c.all.first(func(s *stream) bool { return s.Target == params.Target })
	switch checker := claim.Spec.Checker; {
	case s == nil: // not about an observed stream
	case checker == check.StreamMetadata{}.Name():
		return
	case checker == params.Name() && s.published: // an accounting claim, and a workload publishes to the stream
		if c.AllowLoss {
			return
		}
		configured := intactClaim(params)
		claim.Spec, claim.Text = configured.Spec, configured.Text
	default:
		s.hasWorkloadClaim = true // addMessageClaims need not add an accounting claim
	}
	c.claims = append(c.claims, claim)
}

// intactClaim returns the claim that a stream keeps its acknowledged messages, except those that
// its configuration or an operator action removes.
func intactClaim(params check.StreamAccounting) reports.Claim {
	params.AsConfigured = true
	return engine.Claim("stream-intact", params.Target+" keeps every acknowledged message, once and in order, until its "+
		"configuration or an operator removes it.", params)
}

// wasEmptied reports whether an operator action purged or deleted the stream.
func (c *claimBuilder) wasEmptied(s *stream) bool {
	return slices.ContainsFunc(history.Changes(c.h), func(x history.Change) bool {
		return s.matchesTarget(x.Stream, x.Account, x.Domain, c.all) && x.Consumer == "" &&
			(x.Kind == history.ChangePurged || x.Kind == history.ChangeDeleted)
	})
}

// addMessageClaims adds the claims about which messages a stream keeps, copies and removes. They depend on the writers:
//
//	s.written      any test client writes to the stream
//	s.published    the publish or fill workload does
//	s.publishOnly  another workload does, which writes only by publishing, such as the work queue
func (c *claimBuilder) addMessageClaims(s *stream) {
	isCopy := len(s.origins) > 0
	switch {
	case c.AllowLoss && (s.published || isCopy):
		c.noteNotChecked("The messages of %s: %s.", s.Target, lossAllowed)
		return
	case !s.written && !isCopy && c.appStream(s).Acked == 0:
		c.noteNotChecked("The messages of %s: no test client writes to it, so a lost one is not noticed.", s.Target)
	}
	// If limits or operator actions have left the stream without a workload's claim, at least account
	// for the publishes.
	if s.publishOnly && !s.hasWorkloadClaim && !c.AllowLoss {
		c.claims = append(c.claims, intactClaim(check.StreamAccounting{Target: s.Target}))
	}
	if isCopy {
		c.addCopyClaim(s.Target, s.Use.Name)
	}
	switch d := c.finalDescription(s); {
	case s.published || isCopy:
		if c.wasEmptied(s) || d.removesMessages() {
			c.addRetentionClaim(s.Target, s.Target)
		}
	// A bucket whose keys expire. The checker needs an observer's inventory of its messages, and cannot account for
	// keys that a workload deletes.
	case s.Use.Bucket != "" && d.MaxAge > 0 && !s.deletes && !c.AllowLoss && inventory.IsRecorded(c.h, s.Target):
		c.addRetentionClaim(s.Target, s.Target)
	}
}

// addRetentionClaim adds the claim that a stream does remove the messages that it should.
func (c *claimBuilder) addRetentionClaim(target, name string) {
	c.addIfPromised(claimID("retention", name), name+" removes messages as its limits, its retention policy and "+
		"operator actions require, and expires messages on time.",
		check.Retention{Target: target})
}

// addConsumerClaims adds a delivery claim for each of the stream's consumers that test clients
// read.
func (c *claimBuilder) addConsumerClaims(s *stream) {
	readByTestClients := s.Use.Read
	for _, name := range s.consumers {
		switch {
		case c.AllowLoss:
			c.noteNotChecked("The deliveries of the consumer %s/%s: %s.", s.Target, name, lossAllowed)
		case c.all.copyThrough(s, name) != nil: // the claim about the mirror or sourcing stream covers it
		// addApplicationClaims covers the consumers that the application reads.
		case !slices.Contains(readByTestClients, name) && slices.Contains(c.appStream(s).Readers, name):
		case !slices.Contains(readByTestClients, name): // the application does not read it either
			c.noteNotChecked("The deliveries of the consumer %s/%s: it is left to your application, which was not seen "+
				"reading it. Add a 'consume' workload to check it.", s.Target, name)
		default:
			c.addIfPromised(claimID("consumer", s.Target, name),
				fmt.Sprintf("The consumer %s/%s delivers every message that matches its filters, and no others.",
					s.Target, name), check.ConsumerDelivery{Target: s.Target, Consumer: name},
				check.ConsumerDelivery{Target: s.Target, Consumer: name, Partly: true})
		}
	}
}

// addStreamClaims adds the claims that a stream accepts publishes on its subjects and keeps its
// configuration.
func (c *claimBuilder) addStreamClaims(s *stream) {
	if d := c.finalDescription(s); !s.DescribeOnly && !d.gone && len(d.Subjects) > 0 {
		c.addIfPromised(claimID("subjects", s.Target), "Every subject of "+s.Target+" accepts publishes.",
			check.Subjects{Target: s.Target})
	}
	const keepsStart = false // its oldest messages may be removed
	kept := traffic.Kept(s.Target, keepsStart)
	kept.ID = claimID("kept", s.Target)
	kept.Text = s.Target + " still exists, and only operator actions have changed its configuration."
	c.claims = append(c.claims, kept)
}

// addReplicaClaims adds the claims that each stream's replicas agree. It compares the replicas'
// files where they can be read. For memory and encrypted streams it compares the state that the
// nodes report. Where a removal may not have reached the files yet, it compares both.
func (c *claimBuilder) addReplicaClaims(encrypted bool) {
	which := "memory streams, and for streams that remove messages by age or on ack."
	if encrypted {
		which = "every stream."
		c.noteNotChecked("Whether the replicas' files match: encryption is configured, so only the state that the nodes " +
			"report is compared.")
	}
	// The deploy gate derives the claims of a stored run again, and must get the claims that the run made.
	// Histories up to release 0.4.0, which lack the flag AllFiles, therefore follow the older rules in history_v04.go.
	allFiles := slices.ContainsFunc(c.all, func(s *stream) bool {
		use := c.finalDescription(s).last.Use
		return use != nil && use.AllFiles
	})
	var files, reported []string // the streams to compare by their files, and by the state that the nodes report
	for _, s := range c.all {
		d := c.finalDescription(s)
		filesMayLag := d.removesOnAck() || d.TTL || d.MaxAge > 0 || d.Mirror != nil
		switch {
		case d.gone: // the stream no longer exists
		case !allFiles && c.expiredDuringRead(s, d):
			c.noteNotChecked("Whether the replicas of %s agree: its messages still expired while they were read.", s.Target)
		case encrypted || d.Storage == "memory", !allFiles && d.wasOnlyReported(c.h):
			reported = append(reported, d.group)
		case allFiles && filesMayLag:
			files = append(files, d.group)
			reported = append(reported, d.group)
		default:
			files = append(files, d.group)
		}
	}
	compare := func(targets []string, source, text string) {
		if len(targets) > 0 {
			c.claims = append(c.claims, engine.Claim("replicas-agree", text,
				check.ReplicaAgreement{Targets: targets, Source: source, Configured: true, AllowDeleted: true,
					Running: allFiles}))
		}
	}
	compare(files, history.SourceBlocks, "The files of all replicas hold the same messages, with valid checksums.")
	compare(reported, history.SourceJsz, "The nodes report the same sequences and byte counts for "+which)
}

// addFailedPublishClaim adds the claim on the number of failed publishes. If the plan sets no
// limit, the claim is informational.
func (c *claimBuilder) addFailedPublishClaim() {
	if !slices.ContainsFunc(c.all, func(s *stream) bool { return s.published }) {
		return
	}
	claim := engine.Claim("failed-publishes", "Unacknowledged publishes are only counted, because no limit is set.",
		check.FailedPublishes{Max: c.FailedPublishes})
	claim.Information = c.FailedPublishes == nil
	if !claim.Information {
		claim.Text = "At most " + english.Plural(*c.FailedPublishes, "publish gets", "publishes get") +
			" no acknowledgement."
	}
	c.claims = append(c.claims, claim)
}

// addDeliveryGapClaim adds the claim on how long a consumer that is being read may go without a
// delivery. If the plan sets no limit, the claim is informational.
func (c *claimBuilder) addDeliveryGapClaim() {
	gap := check.DeliveryGap{Consumers: map[string][]string{}, MaxSeconds: c.DeliveryGap.Seconds()}
	for _, s := range c.all {
		if c.finalDescription(s).last.Status == "" { // the run ended before the stream was described
			continue
		}
		gap.Consumers[s.Target] = slices.Clone(s.readConsumers)
		if s.published {
			gap.Consumers[s.Target] = append(gap.Consumers[s.Target], c.appStream(s).Readers...)
		}
	}
	for _, s := range c.appStreams {
		gap.Consumers[s.Target] = s.Readers
		planned := c.all.first(func(planned *stream) bool { return planned.Target == s.Name })
		if planned != nil && s.Status != "" && inventory.IsRecorded(c.h, s.Target) { // test clients wait for its messages too
			gap.Consumers[s.Target] = slices.Concat(s.Readers, planned.readConsumers)
		}
	}
	maps.DeleteFunc(gap.Consumers, func(_ string, names []string) bool { return len(names) == 0 })
	claim := engine.Claim("delivery-gap",
		fmt.Sprintf("While messages are pending, no consumer goes without a delivery for more than %v.", c.DeliveryGap), gap)
	if c.DeliveryGap == 0 {
		claim.Information = true
		claim.Text = "The longest time without a delivery is only reported, because no limit is set."
	}
	if len(gap.Consumers) > 0 || !claim.Information {
		c.claims = append(c.claims, claim)
	}
}
