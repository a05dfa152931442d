package app

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/app/drive"
)

var piped = regexp.MustCompile(`[^|]\|[^|]`)

// Claims are about the applications: their traffic, their lives, and what they report. Gaps are
// measured in the window.
func (c Config) Claims(r *engine.Run, window check.Window) (cs []reports.Claim) {
	h := snapshot(r.Rec)
	if slices.ContainsFunc(h.Events, func(e history.Event) bool { return e.Name == setupFailed }) {
		r.NotExamined("The application: 'setup' failed, so no fault was injected.")
		return nil
	}
	if limit, ok := allowed(c.Checks.Start); ok {
		cs = append(cs, holds("app-connects", fmt.Sprintf("The application connects within %v, before the first fault.",
			limit), appConnects))
	} else {
		r.NotExamined("Whether the application connects before the first fault: the file says 'app_start: any'.")
	}
	for i, v := range c.Verify {
		cs = append(cs, named(v.claim(h), i, v.Name, Numbered("verify", i)))
	}
	ofTraffic, unexamined := c.traffic(c.servers(r.Scenario.Layout())).Claims(h)
	cs = append(cs, ofTraffic...)
	for _, sentence := range unexamined {
		r.NotExamined(sentence)
	}
	if _, ok := allowed(c.Checks.Recovery); ok {
		cs = append(cs, holds("app-recovers", "The application works again after the last fault.", appRecovers))
	} else {
		r.NotExamined("Whether the application works after the last fault: the file says 'app_recovery: any'.")
	}
	cs = append(cs, c.workClaims(r, h)...)
	cs = append(cs, c.exitsClaim(h))
	return append(cs, c.reportedClaims(r, window)...)
}

// exitsClaim is a plain count, unless the traffic excuses some exit.
func (c Config) exitsClaim(h *history.History) reports.Claim {
	const id = "app-exits"
	text := fmt.Sprintf("The application ends with an error at most %d times", c.Checks.Failures)
	byTraffic := check.Application{Aspect: check.AppExits, Failures: c.Checks.Failures}
	if len(check.Judge(byTraffic, h).Warnings) > 0 {
		return engine.Claim(id, text+", except for restarts under a fault.", byTraffic)
	}
	return engine.Claim(id, text+".", check.Measured{Names: []string{appTarget},
		Bounds: []check.Bound{check.AtMost("failures", float64(c.Checks.Failures))}})
}

// workClaims has one for each application that used NATS under the faults, or that waited for messages
// before them. If there is none, the claim cannot hold.
func (c Config) workClaims(r *engine.Run, h *history.History) (cs []reports.Claim) {
	var since int64
	if all := history.Faults(h); len(all) > 0 {
		since = all[0].Decided
	}
	last := map[string]int64{} // that each instance did with a connection
	waited := map[string]bool{}
	for _, x := range h.Traffic {
		pulls := x.Kind == history.AppRequest && x.Consumer != ""
		waited[x.Instance] = waited[x.Instance] || pulls || x.Kind == history.AppSubscribe || x.Kind == history.AppAck
		if x.Conn > 0 && x.Kind != history.AppDial {
			last[x.Instance] = max(last[x.Instance], x.At)
		} else if x.Kind == history.AppFull {
			since = 0
		}
	}
	excused := false
	for _, s := range c.Specs {
		switch {
		case c.Checks.unjudged(s):
			excused = excused || s.Service == ""
			r.NotExamined("Whether " + s.Name + " has work: 'checks.unjudged' names it.")
		case s.Service == "" && len(last) == 0, slices.ContainsFunc(s.Names(), func(name string) bool {
			return last[name] > since || waited[name] || last[name] > 0 && s.Service == ""
		}):
			cs = append(cs, named(WorkClaim("The application "+s.Name, s.Names()...), len(cs), s.Name, DefaultName))
		case endedWithError(h, s.Names()):
			r.NotExamined(s.Name + " under faults: it ended with an error, and did not use NATS under them.")
		case last[s.Names()[0]] > 0:
			r.NotExamined(s.Name + " under faults: it used NATS only before them, as a job that sets things up does.")
		}
	}
	if len(cs) == 0 && !excused {
		cs = append(cs, WorkClaim("Some application"))
	}
	return cs
}

// endedWithError reports whether an exit counts against one of some instances. Their count has the time of the first.
func endedWithError(h *history.History, instances []string) bool {
	return slices.ContainsFunc(h.Traffic, func(x *history.Traffic) bool {
		counts := func(e history.Event) bool { return e.Name == appTarget && e.At == x.At && e.Detail != "" }
		return x.Kind == history.AppExit && slices.Contains(instances, x.Instance) && slices.ContainsFunc(h.Events, counts)
	})
}

// WorkClaim is inconclusive without instances.
func WorkClaim(who string, instances ...string) reports.Claim {
	return engine.Claim("app-works", who+" has work under the faults, and gets it done.", check.Application{
		Aspect: check.AppWorks, Of: strings.Join(instances, " "), PatienceSeconds: Patience.Seconds()})
}

func (c Config) traffic(servers int) Traffic {
	t := Traffic{Follows: c.Follows, Servers: servers, Patience: Patience, Skip: c.Checks.Skip}
	if c.Checks.Recovery == Unchecked {
		t.Skip = append(slices.Clip(t.Skip), "app-"+string(check.AppReconnects), "app-"+string(check.AppReads))
	}
	return t
}

// reportedClaims are about what the applications print, and what their health URLs answer.
func (c Config) reportedClaims(r *engine.Run, window check.Window) (cs []reports.Claim) {
	said := c.reported(r)
	for _, sentence := range said.unexamined {
		r.NotExamined(sentence)
	}
	if said.calls || c.Checks.LongestGap > 0 && !said.driven {
		cs = append(cs, serves("app-serves", "The application's operations succeed", appTarget, window, c.Checks.LongestGap))
	}
	if said.driven {
		cs = append(cs, serves("app-accepts", "The requests of the drivers succeed", history.TargetDriven, window,
			c.Checks.LongestGap))
	}
	first := len(cs)
	for _, s := range c.Specs {
		if piped.MatchString(s.Run) {
			r.NotExamined("What the application prints at its end: SIGTERM also ends the programs behind the '|' in 'run'.")
		}
		if s.Health != "" {
			healthy := serves("app-healthy", "The health URL of "+s.Name+" answers 2xx", s.healthTarget(), window,
				c.Checks.LongestUnhealthy)
			cs = append(cs, named(healthy, len(cs)-first, s.Name, DefaultName))
		}
	}
	if said.unreadable {
		cs = append(cs, holds("app-readable", "Every claim of the application can be understood.", appReadable))
	}
	for _, text := range said.claims {
		cs = append(cs, holds("app-claim", "The application claims: "+strings.TrimSuffix(text, ".")+".",
			claimPrefix+strconv.Quote(text)))
	}
	return cs
}

// named puts a name into the id of a claim that follows i others of its kind, unless the name is the default.
func named(c reports.Claim, i int, name, byDefault string) reports.Claim {
	if name == byDefault {
		c.ID = Numbered(c.ID, i)
	} else {
		c.ID, c.FormerID = c.ID+"-"+name, Numbered(c.ID, i)
	}
	return c
}

// Numbered names the entry at an index: "verify", and then "verify-2".
func Numbered(id string, i int) string {
	if i == 0 {
		return id
	}
	return fmt.Sprint(id, "-", i+1)
}

// holds claims that [recordOutcome] has recorded a name, and never with a failure.
func holds(id, text, name string) reports.Claim {
	return engine.Claim(id, text, check.Measured{Names: []string{name},
		Bounds: []check.Bound{check.AtMost(check.FigureFailed, 0)}})
}

func serves(id, what, target string, window check.Window, limit faults.Duration) reports.Claim {
	text := what + "; the longest time without a success is reported."
	if limit > 0 {
		text = fmt.Sprintf("%s; the longest time without a success is below %v.", what, limit)
	}
	return engine.Claim(id, text, check.Availability{Window: window, Kinds: []string{string(history.Call)},
		Targets: []string{target}, MaxGapSeconds: time.Duration(limit).Seconds()})
}

// appRecord is what a history has about the application.
type appRecord struct {
	calls, driven, unreadable bool
	claims, unexamined        []string
}

func (c Config) reported(r *engine.Run) (said appRecord) {
	r.Rec.Last(func(h *history.History) {
		for i := range h.Ops {
			said.calls = said.calls || h.Ops[i].Target == appTarget
			said.driven = said.driven || h.Ops[i].Target == history.TargetDriven && h.Ops[i].Outcome == history.OK &&
				!slices.ContainsFunc(c.SetupSteps, func(s drive.Spec) bool { return s.Name == h.Ops[i].Client })
		}
		for i := range h.Events {
			e := &h.Events[i]
			quoted, isClaim := strings.CutPrefix(e.Name, claimPrefix)
			text, _ := strconv.Unquote(quoted) // output.claim has quoted it
			switch {
			case e.Name == unexaminedNote:
				said.unexamined = append(said.unexamined, e.Detail)
			case e.Name == appReadable:
				said.unreadable = true
			case isClaim && !slices.Contains(said.claims, text):
				said.claims = append(said.claims, text)
			}
		}
	})
	return said
}
