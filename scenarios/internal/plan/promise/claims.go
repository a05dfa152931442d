package promise

import (
	"encoding/json"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/app"
	"github.com/unibus/unibus/scenarios/internal/base/inventory"
	"github.com/unibus/unibus/scenarios/traffic"
	"github.com/unibus/unibus/sut/cluster"
)

// Claims returns the claims of the workloads, and those about the streams and consumers.
// It tells the run what they leave out. Several claims may have one id.
func (p Promises) Claims(r *engine.Run, ofLoad []reports.Claim) []reports.Claim {
	c := &claims{Promises: p, all: p.streams()}
	r.Rec.Last(func(h *history.History) {
		c.h, c.ofApp = h, app.Streams(h)
		for _, claim := range ofLoad {
			c.adopt(claim)
		}
		for _, s := range c.all {
			c.ofMessages(s)
			c.ofConsumers(s)
			c.ofStream(s)
		}
		c.ofReplicas(cluster.Spec{Config: r.Scenario.Config, Topology: p.Topology}.Encrypted())
		c.ofApplication()
		c.ofGaps()
		c.ofFailures()
	})
	for _, o := range p.Objects {
		if _, left := o.PlacedIn(p.layout()); left != "" {
			c.leaveOut("The placement of %s: the test leaves out %s, for lack of such nodes.", o.Stream, left)
		}
	}
	for _, sentence := range c.unexamined {
		r.NotExamined(sentence)
	}
	return c.made
}

// claims collects what is claimed of one run.
type claims struct {
	Promises
	all   streams
	h     *history.History
	ofApp []app.Stream

	made       []reports.Claim
	unexamined []string
}

func (c *claims) leaveOut(sentence string, args ...any) {
	c.unexamined = append(c.unexamined, fmt.Sprintf(sentence, args...))
}

var notInID = regexp.MustCompile(`[^a-z0-9_]+`)

// id is such as "consumer-orders-billing".
func id(parts ...string) string {
	return notInID.ReplaceAllString(strings.ToLower(strings.TrimSuffix(strings.Join(parts, "-"), ")")), "-")
}

// ifPromised makes a claim with the first of some checkers that the run promises enough for. The reason
// of the first that it does not goes beside the verdict.
func (c *claims) ifPromised(id, text string, checkers ...check.Checker) {
	for i, checker := range checkers {
		r := check.Judge(checker, c.h)
		if r.Code != check.CodeNotPromised {
			c.made = append(c.made, engine.Claim(id, text, checker))
			return
		}
		if i == 0 {
			c.leaveOut("%s", r.Reason)
			text += " That is judged as far as it got."
		}
	}
}

func (c *claims) ofCopy(target, name string) {
	text := target + " catches up: it gets every message that it selects from its origins, once and in order."
	if slices.Contains(c.CopiesComplete, name) {
		c.made = append(c.made, engine.Claim(id("copy", target), text, check.CatchUp{Target: target}))
	} else {
		c.ifPromised(id("copy", target), text, check.CatchUp{Target: target}, check.CatchUp{Target: target, Partly: true})
	}
}

// adopt keeps a claim of a workload. One that accounts for published messages learns the stream's
// configuration.
func (c *claims) adopt(claim reports.Claim) {
	var params check.StreamAccounting
	_ = json.Unmarshal(claim.Spec.Params, &params) // of another checker only the target is used
	s := c.all.first(func(s *stream) bool { return s.Target == params.Target })
	switch checker := claim.Spec.Checker; {
	case s == nil:
	case checker == check.StreamMetadata{}.Name():
		return
	case checker == params.Name() && s.published:
		if c.AllowLoss {
			return
		}
		configured := intact(params)
		claim.Spec, claim.Text = configured.Spec, configured.Text
	default:
		s.claimed = true
	}
	c.made = append(c.made, claim)
}

func intact(params check.StreamAccounting) reports.Claim {
	params.AsConfigured = true
	return engine.Claim("stream-intact", params.Target+" keeps every acknowledged message, once and in order, until its "+
		"configuration or an operator removes it.", params)
}

// wasEmptied reports whether an operator action purged or deleted the stream.
func (c *claims) wasEmptied(s *stream) bool {
	return slices.ContainsFunc(history.Changes(c.h), func(x history.Change) bool {
		return s.isMeant(x.Stream, x.Account, x.Domain, c.all) && x.Consumer == "" &&
			(x.Kind == history.ChangePurged || x.Kind == history.ChangeDeleted)
	})
}

func (c *claims) ofMessages(s *stream) {
	copies := len(s.origins) > 0
	switch {
	case c.AllowLoss && (s.published || copies):
		c.leaveOut("The messages of %s: %s.", s.Target, lossAllowed)
		return
	case !s.written && !copies && c.appStream(s).Acked == 0:
		c.leaveOut("The messages of %s: no test client writes to it, so a lost one is not noticed.", s.Target)
	}
	if s.plainly && !s.claimed && !c.AllowLoss { // limits or steps have weakened the claims of its workload
		c.made = append(c.made, intact(check.StreamAccounting{Target: s.Target}))
	}
	if copies {
		c.ofCopy(s.Target, s.Use.Name)
	}
	switch d := c.described(s); {
	case s.published || copies:
		if c.wasEmptied(s) || d.removes() {
			c.ofRetention(s.Target, s.Target)
		}
	case s.Use.Bucket != "" && d.Age > 0 && !s.deletes && !c.AllowLoss && inventory.Taken(c.h, s.Target):
		c.ofRetention(s.Target, s.Target)
	}
}

func (c *claims) ofRetention(target, name string) {
	c.ifPromised(id("retention", name), name+" removes what its limits, its consumers and operators tell it "+
		"to remove. Its messages expire on time.", check.Retention{Target: target})
}

func (c *claims) ofConsumers(s *stream) {
	for _, name := range s.consumers {
		switch {
		case c.AllowLoss:
			c.leaveOut("The deliveries of the consumer %s/%s: %s.", s.Target, name, lossAllowed)
		case !slices.Contains(s.Use.Read, name) && slices.Contains(c.appStream(s).Readers, name): // see ofApplication
		case !slices.Contains(s.Use.Read, name):
			c.leaveOut("The deliveries of the consumer %s/%s: it is left to your application. The workload consume would "+
				"read and judge it.", s.Target, name)
		default:
			c.ifPromised(id("consumer", s.Target, name), fmt.Sprintf("The consumer %s/%s delivers every message of its "+
				"filters, and no others.", s.Target, name), check.ConsumerDelivery{Target: s.Target, Consumer: name},
				check.ConsumerDelivery{Target: s.Target, Consumer: name, Partly: true})
		}
	}
}

func (c *claims) ofStream(s *stream) {
	if d := c.described(s); !s.DescribeOnly && !d.gone && len(d.Subjects) > 0 {
		c.ifPromised(id("subjects", s.Target), "Every subject of "+s.Target+" takes a publish.",
			check.Subjects{Target: s.Target})
	}
	kept := traffic.Kept(s.Target, false)
	kept.ID, kept.Text = id("kept", s.Target),
		s.Target+" exists with its configuration, except for what operators changed."
	c.made = append(c.made, kept)
}

// ofReplicas compares the files that can be read. It compares what the nodes report where there are none, and where
// a removal may not have reached them yet.
func (c *claims) ofReplicas(encrypted bool) {
	which := "streams that are in memory, or that remove messages by age or ack."
	if encrypted {
		which = "every stream."
		c.leaveOut("The files of replicas: the configuration has encryption. What the nodes report is compared.")
	}
	// The gate derives the claims of a stored run again, and must get those that the run has made.
	allFiles := slices.ContainsFunc(c.all, func(s *stream) bool {
		use := c.described(s).last.Use
		return use != nil && use.AllFiles
	})
	var files, reported []string
	for _, s := range c.all {
		d := c.described(s)
		filesMayLag := d.consumes() || d.TTL || d.Age > 0 || d.Mirror != nil
		switch {
		case d.gone:
		case !allFiles && c.expiredDuringRead(s, d):
			c.leaveOut("Whether the replicas of %s agree: its messages still expired while they were read.", s.Target)
		case encrypted || d.Storage == "memory", !allFiles && d.wasOnlyReported(c.h):
			reported = append(reported, d.group)
		case allFiles && filesMayLag:
			files, reported = append(files, d.group), append(reported, d.group)
		default:
			files = append(files, d.group)
		}
	}
	compare := func(targets []string, source, text string) {
		if len(targets) > 0 {
			c.made = append(c.made, engine.Claim("replicas-agree", text,
				check.ReplicaAgreement{Targets: targets, Source: source, Configured: true, AllowDeleted: true,
					Running: allFiles}))
		}
	}
	compare(files, history.SourceBlocks, "The files of all replicas hold the same messages, every checksum verified.")
	compare(reported, history.SourceJsz, "The nodes report the same sequences and bytes for "+which)
}

func (c *claims) ofFailures() {
	if !slices.ContainsFunc(c.all, func(s *stream) bool { return s.published }) {
		return
	}
	claim := engine.Claim("failed-publishes", "Publishes without an acknowledgement are counted; the plan sets no bound.",
		check.FailedPublishes{Max: c.FailedPublishes})
	if claim.Information = c.FailedPublishes == nil; !claim.Information {
		claim.Text = fmt.Sprintf("At most %d publishes get no acknowledgement.", *c.FailedPublishes)
	}
	c.made = append(c.made, claim)
}

// ofGaps measures how long the consumers with readers stand still.
func (c *claims) ofGaps() {
	gap := check.DeliveryGap{Consumers: map[string][]string{}, MaxSeconds: c.DeliveryGap.Seconds()}
	for _, s := range c.all {
		if c.described(s).last.Status == "" { // the run did not get so far
			continue
		}
		gap.Consumers[s.Target] = slices.Clone(s.consumed)
		if s.published {
			gap.Consumers[s.Target] = append(gap.Consumers[s.Target], c.appStream(s).Readers...)
		}
	}
	for _, s := range c.ofApp {
		gap.Consumers[s.Target] = s.Readers
		own := c.all.first(func(own *stream) bool { return own.Target == s.Name })
		if own != nil && s.Status != "" && inventory.Taken(c.h, s.Target) { // test clients wait for its messages too
			gap.Consumers[s.Target] = slices.Concat(s.Readers, own.consumed)
		}
	}
	maps.DeleteFunc(gap.Consumers, func(_ string, names []string) bool { return len(names) == 0 })
	claim := engine.Claim("delivery-gap",
		fmt.Sprintf("While messages wait, no consumer is without a delivery for more than %v.", c.DeliveryGap), gap)
	if c.DeliveryGap == 0 {
		claim.Information, claim.Text = true, "The longest time without a delivery is measured; the plan sets no bound."
	}
	if len(gap.Consumers) > 0 || !claim.Information {
		c.made = append(c.made, claim)
	}
}
