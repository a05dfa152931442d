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
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/base/subject"
	"github.com/unibus/unibus/scenarios/workload"
)

// Schedule is the name of the workload with message schedules.
const Schedule = "schedule"

// ScheduleOptions are those of [Schedule].
type ScheduleOptions struct {
	Clients int             `json:"clients,omitempty" max:"200" doc:"the number of clients"`
	Rate    float64         `json:"rate,omitempty" max:"1000" doc:"schedules a second and client"`
	Target  string          `json:"target,omitempty" doc:"the subject that they fire to; default: as 'subject'"`
	Subject string          `json:"subject,omitempty" doc:"of the schedules, with a wildcard; default: the stream's"`
	Within  faults.Duration `json:"within,omitempty" max:"1m" doc:"each is due after this time at the latest"`
}

func schedule() Definition {
	return define(Definition{
		Name: Schedule, To: ToStream, Default: "TIMERS", Traits: Optional, adopts: true,
		Doc: "publishes message schedules; each acknowledged one fires once, and not early",
		Features: []Feature{feature("scheduled messages", func(w *workload.Schedules) string { return w.Stream },
			check.Schedules{})},
		light: []Spec{With(Schedule, "", ScheduleOptions{Clients: 1, Rate: 30, Within: faults.Duration(3 * time.Second)})},
	}, ScheduleOptions{Clients: 3, Rate: 5, Within: faults.Duration(5 * time.Second)},
		func(o ScheduleOptions, c *call) (Load, error) {
			w := &workload.Schedules{Stream: c.To, Within: time.Duration(o.Within), Clients: o.Clients, Rate: o.Rate}
			var err error
			w.Subject, w.FiresTo, err = c.scheduleSubjects(o)
			judge := check.Schedules{Target: c.To, MinFired: c.least(20)}
			if own := c.object(c.To); own != nil && own.StreamConfig.Retention != workload.LimitsPolicy {
				for _, x := range c.copies() {
					w.Copies = append(w.Copies, workload.Place{Stream: x.Stream, Scope: c.scopeOf(x)})
					judge.Copies = append(judge.Copies, x.Stream)
				}
			}
			return Load{Clients: clients(w), Writes: c.To, Replicas: c.replicas(c.To), survives: ownRules,
				claims: func(r *engine.Run) []reports.Claim { return c.scheduleClaims(r, judge) }}, err
		})
}

func (c *call) scheduleClaims(r *engine.Run, judge check.Schedules) []reports.Claim {
	text := "Every acknowledged schedule fires once, and not before its time."
	changed, replaced := disturbance(r, append([]string{c.To}, judge.Copies...))
	if replaced {
		r.NotExamined(fmt.Sprintf("The schedules of %s: %s.", c.To, changed))
		return nil
	}
	if why := cmp.Or(changed, c.losesFirings()); why != "" {
		judge.MayVanish, text = true, "No schedule fires twice or before its time, and none stays in the stream."
		r.NotExamined(fmt.Sprintf("Whether the schedules that are gone from %s have fired: %s.", c.To, why))
	}
	return []reports.Claim{engine.Claim("schedules-fire", text, judge)}
}

// losesFirings returns how a schedule or its message can leave the user's stream unseen, or "".
func (c *call) losesFirings() string {
	o := c.object(c.To)
	switch {
	case o == nil:
		return ""
	case o.Trims() != "":
		return o.Trims()
	case o.StreamConfig.Retention == workload.LimitsPolicy:
		return ""
	case o.StreamConfig.Retention == workload.InterestPolicy:
		return "it drops the messages that no consumer wants"
	case c.Context.App:
		return "your application may consume them"
	}
	for _, x := range c.copies() {
		if why := x.Trims(); why != "" || x.StreamConfig.Retention != workload.LimitsPolicy {
			return x.Stream + " takes them away, and does not keep all"
		}
	}
	return ""
}

// scheduleSubjects returns the subjects of the schedules and of what they fire.
func (c *call) scheduleSubjects(o ScheduleOptions) (own, target string, err error) {
	has := []string{strings.ToLower(c.To) + ".>"}
	stream := c.object(c.To)
	if stream != nil {
		has = stream.Subjects
	}
	// A subject that the target does not overlap is best: consumers of the target leave it alone.
	has = slices.DeleteFunc(slices.Clone(has), func(s string) bool { return !subject.HasWildcard(s) })
	apart := slices.DeleteFunc(slices.Clone(has), func(s string) bool {
		_, both := subject.Intersect(s, o.Target)
		return both
	})
	own = cmp.Or(slices.Concat([]string{o.Subject}, apart, has)...)
	target = cmp.Or(o.Target, own)
	switch {
	case !subject.Valid(own) || !subject.HasWildcard(own):
		err = errors.New("each schedule needs a subject of its own: the stream and 'subject' must have a wildcard")
	case o.Within < faults.Duration(time.Second):
		err = fmt.Errorf("within is %v, and must be 1s or more", o.Within)
	case !subject.Valid(target):
		err = fmt.Errorf("target is %q, which is no valid subject", target)
	case stream == nil:
	case !stream.StreamConfig.AllowMsgSchedules:
		err = errors.New("the stream takes no schedules: set allow_msg_schedules")
	case stream.StreamConfig.SubjectTransform != nil:
		err = errors.New("the stream transforms subjects, so the clients would not know the fired messages")
	default:
		err = stream.Refuses([]string{own, target}, 0, false)
	}
	return own, target, err
}
