package plan

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/app"
	"github.com/unibus/unibus/scenarios/internal/base/verb"
	"github.com/unibus/unibus/scenarios/internal/plan/load"
	"github.com/unibus/unibus/scenarios/internal/plan/promise"
)

// This file builds the claims for a plan with workloads. For a plan with a script, see [ScriptScenario].
//
// A claim is a statement about a run, such as "no acknowledged message is lost", that a checker decides from the
// recorded history. Claims come from three places: the workloads (loads), the configuration of the user's streams
// (p.promises), and this file, which adds those about availability, recovery and the amount of traffic.

// trafficShare scales the number of operations that claims require. It is low because users may choose low rates.
const trafficShare = 0.1

// Window returns the part of a run that claims examine: the steps, and the time after them in which clients recover.
func Window() check.Window { return engine.Window(faultsStartMark, faultsEndMark) }

// WithoutComposeApp returns the plan without its application if that is a Compose project, which cannot be simulated.
func (p Plan) WithoutComposeApp() Plan {
	if p.App != nil && p.App.Compose != nil {
		p.App, p.LacksApp = nil, true
	}
	return p
}

// AppClaims returns the claims about the user's application. If the application was left out, AppClaims returns a claim
// that cannot pass, so that the run is not mistaken for a test of the application.
func (p Plan) AppClaims(r *engine.Run, w check.Window) []reports.Claim {
	switch {
	case p.App != nil:
		return p.App.Claims(r, w)
	case p.LacksApp:
		r.NotExamined("Your application: " + app.NoComposeInSimNote + ".")
		return []reports.Claim{app.WorkClaim("The application")}
	}
	return nil
}

// claims returns all claims for run r. The plan's random steps must already be resolved; see [Plan.ForRun].
func (p Plan) claims(r *engine.Run) (cs []reports.Claim) {
	loads, _ := p.loads(r.Plan.Kind) // buildSteps reports this error
	cs = p.AppClaims(r, Window())
	if !p.Checks.AllowLoss {
		// Make the run inconclusive if a loss in some stream or consumer would have gone unnoticed.
		r.TestEachObject(p.Checks.MayBeUnchecked...)
	}
	writeGapClaims, rejectingStreams := p.writeGapClaims(r, loads)
	cs = append(cs, writeGapClaims...)
	cs = append(cs, p.recoveryClaim(r))
	cs = append(cs, p.dataClaims(r, loads)...)
	if len(p.actions()) > 0 || p.injectsAppFaults() {
		cs = append(cs, engine.FaultsInForce(r))
	} else if p.NeedsFault {
		cs = append(cs, engine.Claim("faults-in-force", "The file has a fault, without which it tests nothing: add "+
			"an entry to 'faults', or a 'script'.", check.Faults{Min: 1}))
	}
	// Require no traffic from the workloads whose publishes were rightly rejected.
	served := slices.DeleteFunc(loads, func(l load.Load) bool { return slices.Contains(rejectingStreams, l.To) })
	// AdjustForRefusals withdraws the claims that fail only because the server refused a call that the clients need.
	return promise.AdjustForRefusals(r, FinalizeClaims(append(cs, p.enoughTrafficClaim(served))))
}

// writeGapClaims returns a write gap claim for each stream that the publish workload writes to. A stream that was right
// to reject publishes, because it was full for example, has had no outage. Unless the user set a limit explicitly, such
// a stream gets no claim, and is returned in rejectingStreams.
func (p Plan) writeGapClaims(r *engine.Run, loads load.Set) (claims []reports.Claim, rejectingStreams []string) {
	seen := map[string]bool{}
	for _, l := range loads {
		stream := l.To
		if l.Do != load.Publish || seen[stream] {
			continue
		}
		seen[stream] = true
		if why := p.promises().WhyRefusesPublishes(r, stream); why != "" && p.Checks.LongestWriteGap == 0 {
			rejectingStreams = append(rejectingStreams, stream)
			r.NotExamined(fmt.Sprintf("Whether %s keeps accepting writes: %s.", stream, why))
			continue
		}
		claims = append(claims, p.writeGapClaim(stream))
	}
	return claims, rejectingStreams
}

// DataClaims returns only the claims about what the cluster stores and delivers, which hold whatever the faults were.
func (p Plan) DataClaims(r *engine.Run) []reports.Claim {
	loads, _ := p.loads(r.Plan.Kind) // buildSteps reports this error
	p.Checks.LongestDeliveryGap = 0  // no limit, because the gap depends on the faults
	return promise.AdjustForRefusals(r, FinalizeClaims(p.dataClaims(r, loads)))
}

func (p Plan) dataClaims(r *engine.Run, loads load.Set) []reports.Claim {
	cs := p.promises().Claims(r, loads.Claims(r))
	for _, note := range p.LeftOut {
		r.NotExamined("A part of your configuration: " + strings.TrimSuffix(note, ".") + ".")
	}
	return cs
}

// LeftOutByLoad returns a sentence for each thing that the plan's workloads cannot do on the user's streams.
func LeftOutByLoad(p Plan) (sentences []string) {
	loads, _ := p.loads(p.ServerKind()) // Check has reported any error
	for _, l := range loads {
		sentences = append(sentences, l.LeftOut...)
	}
	return sentences
}

// ReadBackTargets returns the streams and buckets that test clients read back and compare with what they wrote.
func (p Plan) ReadBackTargets() []string {
	loads, _ := p.loads(p.ServerKind()) // Check has reported any error
	return readBackTargets(loads)
}

func readBackTargets(loads load.Set) (targets []string) {
	for _, l := range loads {
		if l.ReadsBack && !slices.Contains(targets, l.To) {
			targets = append(targets, l.To)
		}
	}
	return targets
}

// writeGapClaim returns the claim that publishes to stream never stall for longer than the allowed gap.
func (p Plan) writeGapClaim(stream string) reports.Claim {
	return engine.Claim("write-gap", fmt.Sprintf("Writes to %s continue: the longest time without an acknowledged "+
		"publish is below %v.", stream, p.maxWriteGap()),
		check.Availability{Window: Window(), Kinds: []string{string(history.Publish)}, Targets: []string{stream},
			MaxGapSeconds: p.maxWriteGap().Seconds(), MinOK: 10})
}

// recoveryClaim returns the engine's convergence claim with the plan's recovery deadline.
func (p Plan) recoveryClaim(r *engine.Run) reports.Claim {
	var c check.Converged
	_ = json.Unmarshal(engine.ConvergedWithSize(r).Spec.Params, &c) // cannot fail: Params is a check.Converged
	c.MaxSeconds = p.recoveryTimeout().Seconds()
	return engine.Claim("recovery", fmt.Sprintf("Within %v after each fault ends, all nodes are healthy and all "+
		"replicas agree.",
		p.recoveryTimeout()), c)
}

// enoughTrafficClaim returns the claim that clients performed enough operations before, during and after the faults for
// the other claims to be meaningful.
func (p Plan) enoughTrafficClaim(loads load.Set) reports.Claim {
	want := check.Preconditions{Drained: readBackTargets(loads)}
	if !hasContinuousWriter(loads) {
		return engine.EnoughTraffic(want)
	}
	want.MinOps = 100
	if len(p.actions()) > 0 && !p.FaultsFirst { // with FaultsFirst, no client runs before or during the faults
		want.MinBefore, want.MinAfter = 50, 20
		if p.hasFaultUnderLoad() {
			want.MinDuring = 10
		}
	}
	return engine.EnoughTraffic(want)
}

// hasFaultUnderLoad reports whether a fault that has a duration starts while the clients are not paused.
func (p Plan) hasFaultUnderLoad() bool {
	paused := false
	for _, s := range p.Steps {
		switch s.Verb {
		case verb.PauseClients:
			paused = true
		case verb.ResumeClients:
			paused = false
		}
		if d, ok := faults.Lookup(s.Verb); ok && !d.Has(faults.Instant) && !paused {
			return true
		}
	}
	return false
}

// FinalizeClaims makes duplicate claim IDs unique, as when two streams each have the same claim. It also lowers, in
// place, the number of operations that each claim requires, because users may choose low rates.
func FinalizeClaims(cs []reports.Claim) []reports.Claim {
	for i := range cs {
		cs[i].Spec = cs[i].Spec.Sparser(trafficShare)
	}
	return load.NumberDuplicateIDs(cs)
}
