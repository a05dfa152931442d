package load

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/base/subject"
	"github.com/unibus/unibus/scenarios/workload"
)

// This file defines the workload that publishes message schedules, with the claim that each fires once. A claim is a
// statement that a checker decides from the run's history.

// Schedule is the name of the workload with message schedules.
const Schedule = "schedule"

// ScheduleOptions configures the [Schedule] workload.
type ScheduleOptions struct {
	Clients int             `json:"clients,omitempty" max:"200" doc:"the number of clients"`
	Rate    float64         `json:"rate,omitempty" max:"1000" doc:"schedules per second for each client"`
	Target  string          `json:"target,omitempty" doc:"the schedules' target subject; default: as 'subject'"`
	Subject string          `json:"subject,omitempty" doc:"a wildcard subject for schedules; default: the stream's"`
	Within  faults.Duration `json:"within,omitempty" max:"1m" doc:"the longest delay until a schedule is due"`
}

// schedule defines the workload. In its build function, c is the workload's entry in the plan, and c.To its stream.
func schedule() Definition {
	return define(Definition{
		Name: Schedule, To: ToStream, Default: "TIMERS", Traits: Optional, acceptsUserStream: true,
		Doc: "publishes message schedules; each acknowledged one fires once, and not early",
		Features: []Feature{feature("scheduled messages", func(w *workload.Schedules) string { return w.Stream },
			check.Schedules{})},
		explorationSpecs: []Spec{NewSpec(Schedule, "",
			ScheduleOptions{Clients: 1, Rate: 30, Within: faults.Duration(3 * time.Second)})},
	}, ScheduleOptions{Clients: 3, Rate: 5, Within: faults.Duration(5 * time.Second)},
		func(o ScheduleOptions, c *specBuilder) (Load, error) {
			w := &workload.Schedules{Stream: c.To, Within: time.Duration(o.Within), Clients: o.Clients, Rate: o.Rate}
			var err error
			w.Subject, w.FiresTo, err = c.scheduleSubjects(o)
			checker := check.Schedules{Target: c.To, MinFired: c.minOps(20)}
			// With work queue or interest retention, a mirror or sourcing stream can take fired messages
			// out of the stream, so look for them there too.
			if declared := c.userStream(c.To); declared != nil && declared.StreamConfig.Retention != workload.LimitsPolicy {
				for _, x := range c.copyingStreams() {
					w.Copies = append(w.Copies, workload.Place{Stream: x.Stream, Scope: c.scopeOf(x)})
					checker.Copies = append(checker.Copies, x.Stream)
				}
			}
			return Load{Clients: clients(w), WriteTarget: c.To, ComparedStreams: c.replicaNames(c.To), staysValid: alwaysValid,
				claims: func(r *engine.Run) []reports.Claim { return c.scheduleClaims(r, checker) }}, err
		})
}

// scheduleClaims returns the claim that schedules fire once. It weakens the claim if a schedule can
// disappear without a trace, and makes none if a step replaced the stream.
func (c *specBuilder) scheduleClaims(r *engine.Run, checker check.Schedules) []reports.Claim {
	text := "Every acknowledged schedule fires once, and not before it is due."
	inScope := func(change history.Change) bool {
		if change.Stream == c.To {
			return c.inScope(change)
		}
		// A mirror or sourcing stream can be in another account or domain than its origin.
		return slices.ContainsFunc(c.copyingStreams(), func(o workload.Object) bool {
			return o.Stream == change.Stream && c.accountName(o.Account) == c.accountName(change.Account)
		})
	}
	changed, replaced := operatorChange(r, inScope, append([]string{c.To}, checker.Copies...))
	if replaced {
		r.NotExamined(fmt.Sprintf("The schedules of %s: %s.", c.To, changed))
		return nil
	}
	if why := cmp.Or(changed, c.whyFiringsLost()); why != "" {
		checker.MayVanish = true
		text = "No schedule fires twice or before it is due, and no schedule is left in the stream."
		r.NotExamined(fmt.Sprintf("Whether the schedules that are gone from %s have fired: %s.", c.To, why))
	}
	return []reports.Claim{engine.Claim("schedules-fire", text, checker)}
}

// whyFiringsLost explains how a schedule or its fired message could leave the user's stream before
// the clients see it. It returns "" if that cannot happen.
func (c *specBuilder) whyFiringsLost() string {
	o := c.userStream(c.To)
	switch {
	case o == nil: // the user has not declared the stream, so the workload creates it
		return ""
	case o.Trims() != "": // the stream's limits may remove messages
		return o.Trims()
	case o.StreamConfig.Retention == workload.LimitsPolicy:
		return ""
	case o.StreamConfig.Retention == workload.InterestPolicy:
		return "it drops the messages that no consumer wants"
	case c.Context.App:
		return "your application may consume them"
	}
	// What remains is a work queue, whose messages move to the streams that mirror or source it.
	for _, x := range c.copyingStreams() {
		if why := x.Trims(); why != "" || x.StreamConfig.Retention != workload.LimitsPolicy {
			return x.Stream + " takes them away, and does not keep all"
		}
	}
	return ""
}

// scheduleSubjects returns the wildcard subject on which schedules are published, and the subject
// that they fire to. It returns an error if the options or the user's stream rule out schedules.
func (c *specBuilder) scheduleSubjects(o ScheduleOptions) (publishOn, target string, err error) {
	subjects := []string{strings.ToLower(c.To) + ".>"}
	stream := c.userStream(c.To)
	if stream != nil {
		subjects = stream.Subjects
	}
	// Prefer a subject that does not overlap the target, so that consumers of the target do not
	// consume the schedules themselves.
	subjects = slices.DeleteFunc(slices.Clone(subjects), func(s string) bool { return !subject.HasWildcard(s) })
	disjoint := slices.DeleteFunc(slices.Clone(subjects), func(s string) bool {
		_, both := subject.Intersect(s, o.Target)
		return both
	})
	// Take the first that exists: the option, a subject apart from the target, or any wildcard subject.
	publishOn = cmp.Or(slices.Concat([]string{o.Subject}, disjoint, subjects)...)
	target = cmp.Or(o.Target, publishOn)
	switch {
	case !subject.Valid(publishOn) || !subject.HasWildcard(publishOn):
		err = errors.New("each schedule needs a subject of its own: the stream and 'subject' must have a wildcard")
	case o.Within < faults.Duration(time.Second):
		err = fmt.Errorf("within is %v, but must be at least 1s", o.Within)
	case !subject.Valid(target):
		err = fmt.Errorf("target is %q, which is not a valid subject", target)
	case stream == nil:
	case !stream.StreamConfig.AllowMsgSchedules:
		err = errors.New("the stream does not allow message schedules: set allow_msg_schedules")
	case stream.StreamConfig.SubjectTransform != nil:
		err = errors.New("the stream transforms subjects, so the clients would not recognize the fired messages")
	default:
		const size, withTTL = 0, false
		err = stream.Refuses([]string{publishOn, target}, size, withTTL)
	}
	return publishOn, target, err
}
