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

// This file defines the workload that publishes message schedules, and the claim that each schedule fires once.
//
// The evidence that a schedule fired is the message that it stored. If the plan declares the stream, its limits or its
// retention policy may remove that message before a client sees it, which would look like a schedule that never fired.
// The claim is weakened in those cases.
//
// A claim is a statement that a checker decides from the run's history. A specBuilder holds the workload's entry in the
// test plan, and b.To is the entry's stream. b.userStream returns the plan's declaration of a stream, or nil if the
// workload creates the stream itself.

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

func schedule() Definition {
	return define(Definition{
		Name: Schedule, To: ToStream, Default: "TIMERS", Traits: Optional, acceptsUserStream: true,
		Doc: "publishes message schedules; each acknowledged one fires once, and not early",
		Features: []Feature{feature("scheduled messages", func(w *workload.Schedules) string { return w.Stream },
			check.Schedules{})},
		explorationSpecs: []Spec{NewSpec(Schedule, "",
			ScheduleOptions{Clients: 1, Rate: 30, Within: faults.Duration(3 * time.Second)})},
	}, ScheduleOptions{Clients: 3, Rate: 5, Within: faults.Duration(5 * time.Second)}, buildSchedule)
}

func buildSchedule(o ScheduleOptions, b *specBuilder) (Load, error) {
	stream := b.To
	w := &workload.Schedules{Stream: stream, Within: time.Duration(o.Within), Clients: o.Clients, Rate: o.Rate}
	w.Subject, w.FiresTo = b.scheduleSubjects(o)
	checker := check.Schedules{Target: stream, MinFired: b.minOps(20)}
	// With work queue or interest retention, a mirror or sourcing stream can take fired messages
	// out of the stream, so look for them there too.
	if declared := b.userStream(stream); declared != nil && declared.StreamConfig.Retention != workload.LimitsPolicy {
		for _, copying := range b.copyingStreams() {
			w.Copies = append(w.Copies, workload.Place{Stream: copying.Stream, Scope: b.scopeOf(copying)})
			checker.Copies = append(checker.Copies, copying.Stream)
		}
	}
	l := Load{Clients: clients(w), WriteTarget: stream, ComparedStreams: b.replicaNames(stream),
		needsNoAdapting: everyClaim, // scheduleClaims itself allows for removals and operator actions
		claims:          func(r *engine.Run) []reports.Claim { return b.scheduleClaims(r, checker) }}
	return l, b.checkSchedules(o, w.Subject, w.FiresTo)
}

// scheduleClaims returns the claim that schedules fire once. It weakens the claim if a schedule can
// disappear without a trace, and makes none if a step replaced the stream.
func (b *specBuilder) scheduleClaims(r *engine.Run, checker check.Schedules) []reports.Claim {
	text := "Every acknowledged schedule fires once, and not before it is due."
	// isInScope reports whether an operator's change hit the workload's stream, or a stream that mirrors or sources it.
	isInScope := func(change history.Change) bool {
		if change.Stream == b.To {
			return b.isInScope(change)
		}
		// A mirror or sourcing stream can be in another account or domain than its origin.
		return slices.ContainsFunc(b.copyingStreams(), func(o workload.Object) bool {
			return o.Stream == change.Stream && b.accountName(o.Account) == b.accountName(change.Account)
		})
	}
	change := findOperatorChange(r, isInScope, append([]string{b.To}, checker.Copies...))
	if change.replacedStream {
		r.NotExamined(fmt.Sprintf("The schedules of %s: %s.", b.To, change.description))
		return nil
	}
	if why := cmp.Or(change.description, b.whyFiringsLost()); why != "" {
		checker.MayVanish = true
		text = "No schedule fires twice or before it is due, and no schedule is left in the stream."
		r.NotExamined(fmt.Sprintf("Whether the schedules that are gone from %s have fired: %s.", b.To, why))
	}
	return []reports.Claim{engine.Claim("schedules-fire", text, checker)}
}

// whyFiringsLost explains how a schedule or its fired message could leave the user's stream before
// the clients see it. It returns "" if that cannot happen.
func (b *specBuilder) whyFiringsLost() string {
	o := b.userStream(b.To)
	switch {
	case o == nil: // the user has not declared the stream, so the workload creates it
		return ""
	case o.Trims() != "": // the stream's limits may remove messages
		return o.Trims()
	case o.StreamConfig.Retention == workload.LimitsPolicy:
		return ""
	case o.StreamConfig.Retention == workload.InterestPolicy:
		return "it drops the messages that no consumer wants"
	case b.Context.App:
		return "your application may consume them"
	}
	// What remains is a work queue, whose messages move to the streams that mirror or source it.
	for _, copying := range b.copyingStreams() {
		hasLimits := copying.Trims() != ""
		if hasLimits || copying.StreamConfig.Retention != workload.LimitsPolicy {
			return copying.Stream + " takes them away, and does not keep all"
		}
	}
	return ""
}

// scheduleSubjects returns the wildcard subject on which schedules are published, and the subject
// that they fire to.
func (b *specBuilder) scheduleSubjects(o ScheduleOptions) (publishOn, target string) {
	subjects := []string{strings.ToLower(b.To) + ".>"}
	if declared := b.userStream(b.To); declared != nil {
		subjects = declared.Subjects
	}
	wildcards := slices.DeleteFunc(slices.Clone(subjects), func(s string) bool { return !subject.HasWildcard(s) })
	apartFromTarget := slices.DeleteFunc(slices.Clone(wildcards), func(s string) bool {
		_, overlaps := subject.Intersect(s, o.Target)
		return overlaps
	})
	// Without the option, prefer a subject that does not overlap the target, so that consumers of the target do not
	// consume the schedules themselves.
	publishOn = cmp.Or(slices.Concat([]string{o.Subject}, apartFromTarget, wildcards)...)
	return publishOn, cmp.Or(o.Target, publishOn)
}

// checkSchedules returns an error if the options or the user's stream rule out schedules on the given subjects.
func (b *specBuilder) checkSchedules(o ScheduleOptions, publishOn, target string) error {
	declared := b.userStream(b.To)
	switch {
	case !subject.Valid(publishOn) || !subject.HasWildcard(publishOn):
		return errors.New("each schedule needs a subject of its own: the stream and 'subject' must have a wildcard")
	case o.Within < faults.Duration(time.Second):
		return fmt.Errorf("within is %v, but must be at least 1s", o.Within)
	case !subject.Valid(target):
		return fmt.Errorf("target is %q, which is not a valid subject", target)
	case declared == nil:
		return nil
	case !declared.StreamConfig.AllowMsgSchedules:
		return errors.New("the stream does not allow message schedules: set allow_msg_schedules")
	case declared.StreamConfig.SubjectTransform != nil:
		return errors.New("the stream transforms subjects, so the clients would not recognize the fired messages")
	}
	// Check that the stream accepts an empty message without a TTL on both subjects.
	const size, withTTL = 0, false
	return declared.Refuses([]string{publishOn, target}, size, withTTL)
}
