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

// This file builds the claims for a plan with workloads. For a plan with a script, see [Scripted].

// trafficShare scales the number of operations that claims require. It is low because users may choose low rates.
const trafficShare = 0.1

// Window returns the part of a run that claims examine: the steps, and the time after them in which clients recover.
func Window() check.Window { return engine.Window(firstMark, lastMark) }

// WithoutProject returns the plan without its application if that is a Compose project, which cannot be simulated.
func (p Plan) WithoutProject() Plan {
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

// claims returns all claims for run r. The plan's random steps must already be resolved; see [Plan.Drawn].
func (p Plan) claims(r *engine.Run) (cs []reports.Claim) {
	loads, _ := p.loads(r.Plan.Kind) // buildSteps reports this error
	cs = p.AppClaims(r, Window())
	if !p.Checks.AllowLoss {
		r.TestEachObject(p.Checks.Unjudged...)
	}
	var written, refused []string
	for _, l := range loads {
		if l.Do != load.Publish || slices.Contains(written, l.To) {
			continue
		}
		written = append(written, l.To)
		if why := p.promises().Refuses(r, l.To); why != "" && p.Checks.LongestWriteGap == 0 {
			refused = append(refused, l.To)
			r.NotExamined(fmt.Sprintf("Whether writes to %s go on: %s.", l.To, why))
		} else {
			cs = append(cs, p.writeGapClaim(l.To))
		}
	}
	cs = append(append(cs, p.recoveryClaim(r)), p.dataClaims(r, loads)...)
	if len(p.actions()) > 0 || p.injectsAppFaults() {
		cs = append(cs, engine.FaultsInForce(r))
	}
	served := slices.DeleteFunc(loads, func(l load.Load) bool { return slices.Contains(refused, l.To) })
	return promise.UnlessRefused(r, Numbered(append(cs, p.enoughTraffic(served))))
}

// DataClaims returns only the claims about what the cluster stores and delivers, which hold whatever the faults were.
func (p Plan) DataClaims(r *engine.Run) []reports.Claim {
	loads, _ := p.loads(r.Plan.Kind) // buildSteps reports this error
	p.Checks.LongestDeliveryGap = 0
	return promise.UnlessRefused(r, Numbered(p.dataClaims(r, loads)))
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

// ReadBack returns the streams and buckets that test clients read back and compare with what they wrote.
func (p Plan) ReadBack() []string {
	loads, _ := p.loads(p.ServerKind()) // Check has reported any error
	return readBack(loads)
}

func readBack(loads load.Set) (targets []string) {
	for _, l := range loads {
		if l.ReadBack && !slices.Contains(targets, l.To) {
			targets = append(targets, l.To)
		}
	}
	return targets
}

// writeGapClaim returns the claim that publishes to stream never stall for longer than the allowed gap.
func (p Plan) writeGapClaim(stream string) reports.Claim {
	return engine.Claim("write-gap", fmt.Sprintf("Writes to %s go on: the longest time without an "+
		"acknowledged publish is below %v.", stream, p.writeGap()),
		check.Availability{Window: Window(), Kinds: []string{string(history.Publish)}, Targets: []string{stream},
			MaxGapSeconds: p.writeGap().Seconds(), MinOK: 10})
}

// recoveryClaim returns the engine's convergence claim with the plan's recovery deadline.
func (p Plan) recoveryClaim(r *engine.Run) reports.Claim {
	var c check.Converged
	_ = json.Unmarshal(engine.Converged(r).Spec.Params, &c) // cannot fail: Params is an encoded check.Converged
	c.MaxSeconds = p.recovery().Seconds()
	return engine.Claim("recovery", fmt.Sprintf("After each fault all nodes are healthy and all replicas agree within %v.",
		p.recovery()), c)
}

// enoughTraffic returns the claim that clients performed enough operations before, during and after the faults for the
// other claims to be meaningful.
func (p Plan) enoughTraffic(loads load.Set) reports.Claim {
	want := check.Preconditions{Drained: readBack(loads)}
	if !hasContinuousWriter(loads) {
		return engine.EnoughTraffic(want)
	}
	if want.MinOps = 100; len(p.actions()) > 0 && !p.FaultsFirst {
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
		paused = s.Verb == verb.PauseClients || paused && s.Verb != verb.ResumeClients
		if d, ok := faults.Lookup(s.Verb); ok && !d.Has(faults.Instant) && !paused {
			return true
		}
	}
	return false
}

// Numbered makes duplicate claim IDs unique, as when two streams each have the same claim. It also lowers, in place,
// the number of operations that each claim requires, because users may choose low rates.
func Numbered(cs []reports.Claim) []reports.Claim {
	for i := range cs {
		cs[i].Spec = cs[i].Spec.Sparser(trafficShare)
	}
	return load.NumberDuplicateIDs(cs)
}
