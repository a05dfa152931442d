package promise

import (
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/traffic"
	"github.com/unibus/unibus/sut/cluster"
)

// Claims returns the claims of the workloads, and those about the streams and consumers.
// It tells the run what they leave out. Several claims may have one id.
func (p Promises) Claims(r *engine.Run, ofLoad []reports.Claim) []reports.Claim {
	c := &claims{Promises: p, all: p.streams()}
	r.Rec.Last(func(h *history.History) {
		c.h = h
		for _, claim := range ofLoad {
			c.adopt(claim)
		}
		for _, s := range c.all {
			c.ofMessages(s)
			c.ofConsumers(s)
			c.ofStream(s)
		}
		c.ofReplicas(cluster.Spec{Config: r.Scenario.Config, Topology: p.Topology}.Encrypted())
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
	all streams
	h   *history.History

	made       []reports.Claim
	unexamined []string
}

func (c *claims) leaveOut(sentence string, args ...any) {
	c.unexamined = append(c.unexamined, fmt.Sprintf(sentence, args...))
}

var notInID = regexp.MustCompile(`[^a-z0-9_]+`)

// id is such as "consumer-orders-billing".
func id(parts ...string) string {
	return notInID.ReplaceAllString(strings.ToLower(strings.Join(parts, "-")), "-")
}

// ifPromised makes a claim, unless its checker says that nothing was promised about this run. Then
// the checker's reason goes beside the verdict.
func (c *claims) ifPromised(id, text string, checker check.Checker) {
	if r := check.Judge(checker, c.h); r.Code == check.CodeNotPromised {
		c.leaveOut("%s", r.Reason)
		return
	}
	c.made = append(c.made, engine.Claim(id, text, checker))
}

// adopt keeps a claim of a workload. One that accounts for published messages learns the stream's
// configuration.
func (c *claims) adopt(claim reports.Claim) {
	var intact check.StreamAccounting
	_ = json.Unmarshal(claim.Spec.Params, &intact) // of another checker only the target is used
	s := c.all.first(func(s *stream) bool { return s.Target == intact.Target })
	switch checker := claim.Spec.Checker; {
	case s == nil:
	case checker == check.StreamMetadata{}.Name():
		return
	case checker == intact.Name() && s.published:
		if s.unjudged != "" {
			return
		}
		intact.AsConfigured = true
		claim.Spec, claim.Text = check.Of(intact), s.Target+" keeps every acknowledged message, once and in order, until "+
			"its configuration or an operator removes it."
	}
	c.made = append(c.made, claim)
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
	case s.unjudged != "" && (s.published || copies):
		c.leaveOut("The messages of %s: %s.", s.Target, s.unjudged)
		return
	case !s.written && !copies:
		c.leaveOut("The messages of %s: no test client writes to it, so a lost one is not noticed.", s.Target)
	}
	if copies {
		name, checker := id("copy", s.Target), check.CatchUp{Target: s.Target}
		text := s.Target + " catches up: it gets every message that it selects from its origins, once and in order."
		if slices.Contains(c.CopiesComplete, s.Use.Name) {
			c.made = append(c.made, engine.Claim(name, text, checker))
		} else {
			c.ifPromised(name, text, checker)
		}
	}
	if (s.published || copies) && (c.wasEmptied(s) || c.described(s).removes()) {
		c.ifPromised(id("retention", s.Target), s.Target+" removes what its limits, its consumers and operators tell it "+
			"to remove. Its messages expire on time.", check.Retention{Target: s.Target})
	}
}

func (c *claims) ofConsumers(s *stream) {
	for _, name := range s.consumers {
		switch {
		case s.unjudged != "":
			c.leaveOut("The deliveries of the consumer %s/%s: %s.", s.Target, name, s.unjudged)
		case !slices.Contains(s.Use.Read, name):
			c.leaveOut("The deliveries of the consumer %s/%s: it is left to your application. The workload consume would "+
				"read and judge it.", s.Target, name)
		default:
			c.ifPromised(id("consumer", s.Target, name), fmt.Sprintf("The consumer %s/%s delivers every message of its "+
				"filters, and no others.", s.Target, name), check.ConsumerDelivery{Target: s.Target, Consumer: name})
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

// ofReplicas compares files where they are current, and otherwise what the nodes say.
func (c *claims) ofReplicas(encrypted bool) {
	which := "streams that are in memory, or that remove messages by age or ack."
	if encrypted {
		which = "every stream."
		c.leaveOut("The files of replicas: the configuration has encryption. What the nodes report is compared.")
	}
	var files, reported []string
	for _, s := range c.all {
		switch d := c.described(s); {
		case d.gone:
		case c.stillChanges(s, d):
			c.leaveOut("Whether the replicas of %s agree: its messages still expired while they were read.", s.Target)
		case encrypted || d.Storage == "memory" || d.filesMayLag(c.h.End()):
			reported = append(reported, d.group)
		default:
			files = append(files, d.group)
		}
	}
	if len(files) > 0 {
		c.made = append(c.made, engine.Claim("replicas-agree", "The files of all replicas hold the same messages, every "+
			"checksum verified.", check.ReplicaAgreement{Targets: files, Source: history.SourceBlocks, Configured: true,
			AllowDeleted: true}))
	}
	if len(reported) > 0 {
		c.made = append(c.made, engine.Claim("replicas-agree", "The nodes report the same sequences and bytes for "+which,
			check.ReplicaAgreement{Targets: reported, Source: history.SourceJsz, Configured: true, AllowDeleted: true}))
	}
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
