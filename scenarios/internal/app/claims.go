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

// This file builds the claims about the user's applications in a chaos test. A claim is a sentence about the run,
// with a checker that decides it from the run's recorded history: pass, fail or inconclusive. Everything is derived
// from the Config and the history, not from the running processes. Traffic claims are in traffic.go. What cannot be
// checked is listed in the report, through NotExamined, so that it is not mistaken for a pass.
//
// Each Spec is one application, either a Compose service or a program, and may run as several instances. Drivers
// are load generators that send requests to it.

// shellPipe matches a single |, but not ||.
var shellPipe = regexp.MustCompile(`[^|]\|[^|]`)

// Claims returns the claims about the applications' startup, effects, traffic, recovery, exits and
// output. It reports what could not be checked to r. Availability gaps are measured within window.
func (c Config) Claims(r *engine.Run, window check.Window) (cs []reports.Claim) {
	h := snapshot(r.Rec)
	if slices.ContainsFunc(h.Events, func(e history.Event) bool { return e.Name == setupFailed }) {
		r.NotExamined("The application: 'setup' failed, so no fault was injected.")
		return nil
	}
	if limit, ok := parseLimit(c.Checks.Start); ok { // not ok for "any"
		cs = append(cs, outcomeClaim("app-connects",
			fmt.Sprintf("The application connects within %v, before the first fault.", limit), connectOutcome))
	} else {
		r.NotExamined("Whether the application connects before the first fault: the file says 'app_start: any'.")
	}
	for i, v := range c.Verify {
		cs = append(cs, withEntryName(v.claim(h), i, v.Name, NumberedName("verify", i)))
	}
	trafficClaims, unexamined := c.traffic(c.minServers(r.Scenario.Layout())).Claims(h)
	cs = append(cs, trafficClaims...)
	for _, sentence := range unexamined {
		r.NotExamined(sentence)
	}
	if _, ok := parseLimit(c.Checks.Recovery); ok {
		cs = append(cs, outcomeClaim("app-recovers", "The application works again after the last fault.", recoveryOutcome))
	} else {
		r.NotExamined("Whether the application works after the last fault: the file says 'app_recovery: any'.")
	}
	cs = append(cs, c.workClaims(r, h)...)
	cs = append(cs, c.exitsClaim(h))
	return append(cs, c.reportedClaims(r, window)...)
}

// exitsClaim limits the number of exits with an error. An exit does not count if it happened during a
// fault and the instance worked again afterwards. The traffic checker warns about each such exit, so
// if it has no warning, the claim simply limits the count that each instance has recorded.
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

// workClaims returns an app-works claim for each application that is expected to work under the
// faults. A Compose service qualifies if it used NATS after the first fault began, or ever waited
// for messages; other services are databases or setup jobs. A program qualifies if it used NATS at
// all, or if nothing did.
//
// If no application qualifies, it returns an inconclusive claim, so that a run that tested nothing
// does not pass. Listing a program in checks.unjudged turns that off.
func (c Config) workClaims(r *engine.Run, h *history.History) (cs []reports.Claim) {
	usage := natsUsageIn(h)
	programMayBeIdle := false
	for _, s := range c.Specs {
		isProgram := s.Service == ""
		shouldWork := func(instance string) bool {
			return usage.usedUnderFaults(instance) || usage.waited[instance] || isProgram && usage.used(instance)
		}
		switch {
		case c.Checks.mayBeIdle(s):
			programMayBeIdle = programMayBeIdle || isProgram
			r.NotExamined("Whether " + s.Name + " does any work under faults: it is listed in 'checks.unjudged'.")
		case isProgram && len(usage.lastActiveAt) == 0, slices.ContainsFunc(s.Names(), shouldWork):
			cs = append(cs, withEntryName(WorkClaim("The application "+s.Name, s.Names()...), len(cs), s.Name, DefaultName))
		case endedWithError(h, s.Names()):
			r.NotExamined("How " + s.Name + " handles faults: it exited with an error, and did not use NATS after the " +
				"first fault began.")
		case usage.used(s.Names()[0]):
			r.NotExamined("How " + s.Name + " handles faults: it used NATS only before the first fault, like a setup job.")
		}
	}
	if len(cs) == 0 && !programMayBeIdle {
		cs = append(cs, WorkClaim("Some application"))
	}
	return cs
}

// natsUsage summarizes how the instances used NATS during a run. Its maps are keyed by instance name.
type natsUsage struct {
	faultsBeganAt int64
	lastActiveAt  map[string]int64 // last activity on a connection
	waited        map[string]bool  // the instance pulled, subscribed or acked
}

func natsUsageIn(h *history.History) natsUsage {
	u := natsUsage{lastActiveAt: map[string]int64{}, waited: map[string]bool{}}
	if all := history.Faults(h); len(all) > 0 {
		u.faultsBeganAt = all[0].Decided // when the harness began to inject it
	}
	for _, x := range h.Traffic {
		pulls := x.Kind == history.AppRequest && x.Consumer != ""
		if pulls || x.Kind == history.AppSubscribe || x.Kind == history.AppAck {
			u.waited[x.Instance] = true
		}
		onConnection := x.Conn > 0 && x.Kind != history.AppDial // AppDial is a failed connection attempt
		if onConnection {
			u.lastActiveAt[x.Instance] = max(u.lastActiveAt[x.Instance], x.At)
		} else if x.Kind == history.AppFull { // the history reached its size limit
			u.faultsBeganAt = 0 // later traffic was not recorded, so accept activity at any time
		}
	}
	return u
}

func (u natsUsage) used(instance string) bool { return u.lastActiveAt[instance] > 0 }
func (u natsUsage) usedUnderFaults(instance string) bool {
	return u.lastActiveAt[instance] > u.faultsBeganAt
}

// endedWithError reports whether one of the instances had an exit that counts as a failure.
//
// At its end, [instance.run] records an event named appTarget with the time and description (Detail)
// of its first such exit. The event does not name the instance, so it is matched to the exit by time.
func endedWithError(h *history.History, instances []string) bool {
	return slices.ContainsFunc(h.Traffic, func(x *history.Traffic) bool {
		isFailure := func(e history.Event) bool { return e.Name == appTarget && e.At == x.At && e.Detail != "" }
		isTheirExit := x.Kind == history.AppExit && slices.Contains(instances, x.Instance)
		return isTheirExit && slices.ContainsFunc(h.Events, isFailure)
	})
}

// WorkClaim claims that the instances have work under the faults and complete it. who is the
// subject of the claim's sentence. Without instances, the claim is inconclusive.
func WorkClaim(who string, instances ...string) reports.Claim {
	return engine.Claim("app-works", who+" has work under the faults, and gets it done.", check.Application{
		Aspect: check.AppWorks, Of: strings.Join(instances, " "), PatienceSeconds: ReactionTimeout.Seconds()})
}

// traffic returns the settings of the traffic checks. servers is the number of servers that each instance was given.
// Without the recovery check, the claims about reconnecting and receiving again are skipped too.
func (c Config) traffic(servers int) Traffic {
	t := Traffic{Follows: c.Follows, Servers: servers, Patience: ReactionTimeout, Skip: c.Checks.Skip}
	if c.Checks.Recovery == CheckDisabled {
		t.Skip = append(slices.Clip(t.Skip), "app-"+string(check.AppReconnects), "app-"+string(check.AppReads))
	}
	return t
}

// reportedClaims returns the claims about what the applications print, the drivers' requests and
// the health URLs.
func (c Config) reportedClaims(r *engine.Run, window check.Window) (cs []reports.Claim) {
	reported := c.collectReports(r)
	for _, sentence := range reported.notCheckedNotes {
		r.NotExamined(sentence)
	}
	// A limit on the gaps needs a claim to enforce it. If no driver's request succeeded, there is no app-accepts claim,
	// so add app-serves even if the application printed no operation.
	gapLimitNeedsClaim := c.Checks.LongestGap > 0 && !reported.driverSucceeded
	if reported.printedOperation || gapLimitNeedsClaim {
		cs = append(cs, availabilityClaim(r, "app-serves", "The application's operations succeed", appTarget, window,
			c.Checks.LongestGap))
	}
	if reported.driverSucceeded {
		cs = append(cs, availabilityClaim(r, "app-accepts", "The requests of the drivers succeed", history.TargetDriven,
			window, c.Checks.LongestGap))
	}
	first := len(cs) // health claims are numbered from here
	for _, s := range c.Specs {
		if shellPipe.MatchString(s.Run) {
			r.NotExamined("What the application prints at shutdown: SIGTERM also stops the programs after the '|' in 'run'.")
		}
		if s.Health != "" {
			healthy := availabilityClaim(r, "app-healthy", "The health URL of "+s.Name+" answers 2xx", s.healthTarget(),
				window, c.Checks.LongestUnhealthy)
			cs = append(cs, withEntryName(healthy, len(cs)-first, s.Name, DefaultName))
		}
	}
	if reported.hasInvalidClaim {
		cs = append(cs, outcomeClaim("app-readable", "Every claim of the application can be understood.",
			claimSyntaxOutcome))
	}
	for _, text := range reported.claims {
		cs = append(cs, outcomeClaim("app-claim", "The application claims: "+strings.TrimSuffix(text, ".")+".",
			claimPrefix+strconv.Quote(text)))
	}
	return cs
}

// withEntryName gives a unique ID to the i-th claim of its kind: "ID-name", or a numbered ID if the
// entry has its default name. A named claim keeps the numbered ID as its FormerID, under which users
// can still refer to it.
func withEntryName(c reports.Claim, i int, name, byDefault string) reports.Claim {
	if name == byDefault {
		c.ID = NumberedName(c.ID, i)
	} else {
		c.ID, c.FormerID = c.ID+"-"+name, NumberedName(c.ID, i)
	}
	return c
}

// NumberedName returns the name of the i-th entry, counting from 0: "verify", "verify-2", and so on.
func NumberedName(id string, i int) string {
	if i == 0 {
		return id
	}
	return fmt.Sprint(id, "-", i+1)
}

// outcomeClaim claims that [recordOutcome] recorded name at least once, and never with a failure.
func outcomeClaim(id, text, name string) reports.Claim {
	return engine.Claim(id, text, check.Measured{Names: []string{name},
		Bounds: []check.Bound{check.AtMost(check.FigureFailed, 0)}})
}

// availabilityClaim claims that calls to target succeed, with no gap longer than limit. If limit is
// 0, the longest gap is only reported.
func availabilityClaim(r *engine.Run, id, what, target string, window check.Window,
	limit faults.Duration) reports.Claim {
	text := what + "; the longest time without a success is reported."
	if limit > 0 {
		text = fmt.Sprintf("%s; the longest time without a success is below %v.", what, limit)
	}
	checker := check.Availability{Window: window, Kinds: []string{string(history.Call)}, Targets: []string{target},
		MaxGapSeconds: time.Duration(limit).Seconds()}
	claim := engine.Claim(id, text, checker)
	if limit == 0 {
		// Without a limit, a single success satisfies the checker, which is too little to count as a pass. A window
		// without any success must still fail the run.
		r.Rec.Last(func(h *history.History) { claim.Information = check.Judge(checker, h).Verdict == check.Pass })
	}
	return claim
}

// appReports summarizes what the applications and drivers reported in a history. An application can print its own
// operations and claims to its output, from where the harness records them.
type appReports struct {
	printedOperation bool     // an application or driver program printed an operation
	driverSucceeded  bool     // a driver's request succeeded; setup steps do not count
	hasInvalidClaim  bool     // a printed claim could not be parsed
	claims           []string // distinct texts of the printed claims
	notCheckedNotes  []string // sentences from notExamined
}

func (c Config) collectReports(r *engine.Run) (found appReports) {
	r.Rec.Last(func(h *history.History) {
		for i := range h.Ops {
			switch op := &h.Ops[i]; {
			case op.Target == appTarget:
				found.printedOperation = true
			case op.Target == history.TargetDriven && op.Outcome == history.OK && !c.isSetupStep(op.Client):
				found.driverSucceeded = true
			}
		}
		for i := range h.Events {
			e := &h.Events[i]
			quoted, isClaim := strings.CutPrefix(e.Name, claimPrefix)
			text, _ := strconv.Unquote(quoted) // output.claim has quoted it
			switch {
			case e.Name == notCheckedNote:
				found.notCheckedNotes = append(found.notCheckedNotes, e.Detail)
			case e.Name == claimSyntaxOutcome:
				found.hasInvalidClaim = true
			case isClaim && !slices.Contains(found.claims, text):
				found.claims = append(found.claims, text)
			}
		}
	})
	return found
}

func (c Config) isSetupStep(name string) bool {
	return slices.ContainsFunc(c.SetupSteps, func(s drive.Spec) bool { return s.Name == name })
}
