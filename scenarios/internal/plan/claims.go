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

// density is the share of the usual operations that claims demand: users may choose low rates.
const density = 0.1

// Window is the time of the steps, and the time after them in which clients recover.
func Window() check.Window { return engine.Window(firstMark, lastMark) }

// WithoutProject leaves out a Compose project, which no simulation can run.
func (p Plan) WithoutProject() Plan {
	if p.App != nil && p.App.Compose != nil {
		p.App, p.LacksApp = nil, true
	}
	return p
}

// AppClaims are those on the user's applications. One that was left out gets a claim that cannot pass.
func (p Plan) AppClaims(r *engine.Run, w check.Window) []reports.Claim {
	switch {
	case p.App != nil:
		return p.App.Claims(r, w)
	case p.LacksApp:
		r.NotExamined("Your application: " + app.ProjectNotSimulated + ".")
		return []reports.Claim{app.WorkClaim("The application")}
	}
	return nil
}

func (p Plan) claims(r *engine.Run) (cs []reports.Claim) {
	loads, _ := p.loads(r.Plan.Kind) // the steps report it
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
			cs = append(cs, p.writesGoOn(l.To))
		}
	}
	cs = append(append(cs, p.recovers(r)), p.dataClaims(r, loads)...)
	if len(p.actions()) > 0 || p.aims() {
		cs = append(cs, engine.FaultsInForce(r))
	}
	served := slices.DeleteFunc(loads, func(l load.Load) bool { return slices.Contains(refused, l.To) })
	return promise.UnlessRefused(r, Numbered(append(cs, p.enoughTraffic(served))))
}

// DataClaims are about what the cluster stores and delivers, whatever the faults were.
func (p Plan) DataClaims(r *engine.Run) []reports.Claim {
	loads, _ := p.loads(r.Plan.Kind) // the steps report it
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

// LeftOutByLoad says what the workloads of a plan cannot do on the user's streams.
func LeftOutByLoad(p Plan) (sentences []string) {
	loads, _ := p.loads(p.ServerKind()) // Check reports it
	for _, l := range loads {
		sentences = append(sentences, l.LeftOut...)
	}
	return sentences
}

// ReadBack lists the streams and buckets whose content test clients compare with what they wrote.
func (p Plan) ReadBack() []string {
	loads, _ := p.loads(p.ServerKind()) // Check reports it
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

func (p Plan) writesGoOn(stream string) reports.Claim {
	return engine.Claim("write-gap", fmt.Sprintf("Writes to %s go on: the longest time without an "+
		"acknowledged publish is below %v.", stream, p.writeGap()),
		check.Availability{Window: Window(), Kinds: []string{string(history.Publish)}, Targets: []string{stream},
			MaxGapSeconds: p.writeGap().Seconds(), MinOK: 10})
}

func (p Plan) recovers(r *engine.Run) reports.Claim {
	var c check.Converged
	_ = json.Unmarshal(engine.Converged(r).Spec.Params, &c) // they were written from one
	c.MaxSeconds = p.recovery().Seconds()
	return engine.Claim("recovery", fmt.Sprintf("After each fault all nodes are healthy and all replicas agree within %v.",
		p.recovery()), c)
}

// enoughTraffic demands operations in each part of the run that the plan has.
func (p Plan) enoughTraffic(loads load.Set) reports.Claim {
	want := check.Preconditions{Drained: readBack(loads)}
	if !continuous(loads) {
		return engine.EnoughTraffic(want)
	}
	if want.MinOps = 100; len(p.actions()) > 0 && !p.FaultsFirst {
		want.MinBefore, want.MinAfter = 50, 20
		if p.faultMeetsClients() {
			want.MinDuring = 10
		}
	}
	return engine.EnoughTraffic(want)
}

// faultMeetsClients reports whether a step that is in force for a time begins while the clients run.
func (p Plan) faultMeetsClients() bool {
	paused := false
	for _, s := range p.Steps {
		paused = s.Verb == verb.PauseClients || paused && s.Verb != verb.ResumeClients
		if d, ok := faults.Lookup(s.Verb); ok && !d.Has(faults.Instant) && !paused {
			return true
		}
	}
	return false
}

// Numbered tells claims with the same id apart, as for two streams. All demand as much traffic as
// users may choose.
func Numbered(cs []reports.Claim) []reports.Claim {
	for i := range cs {
		cs[i].Spec = cs[i].Spec.Sparser(density)
	}
	return load.Numbered(cs)
}
