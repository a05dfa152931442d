package engine

import (
	"encoding/json"
	"fmt"
	"time"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/internal/base/failover"
	"github.com/unibus/unibus/sut/cluster"
)

// claimInputs are the facts of a run that its claims depend on, beside seed, build and history.
// They are part of the evidence, so that a gate can derive the claims again.
type claimInputs struct {
	Full    bool                        `json:"full,omitempty"`
	Random  RandomFaults                `json:"random"`
	Missing cluster.Capabilities        `json:"missing,omitempty"` // capabilities that the backend lacks
	Chosen  map[string][]cluster.NodeID `json:"chosen,omitempty"`  // nodes that steps chose
	Density float64                     `json:"density,omitempty"` // share of the usual operations
	Exits   bool                        `json:"exits,omitempty"`   // the exits of the servers were recorded
	Race    bool                        `json:"race,omitempty"`    // the build has the race detector

	FastFailover  bool          `json:"fast_failover,omitempty"`  // see [Run.FastFailover]
	FailoverAfter time.Duration `json:"failover_after,omitempty"` // see [Run.FailoverAfter]
	SameServer    bool          `json:"same_server,omitempty"`    // see [Run.SameServer]
	Revision      int           `json:"revision,omitempty"`       // see [Scenario.Revision]
	AllFaults     bool          `json:"all_faults,omitempty"`     // see [Observe.RecordsAllFaults]
}

// SameServer reports whether an upgrade is between two builds of the daemon that embed the same nats-server.
func (r *Run) SameServer() bool {
	same := r.Build.Embeds != "" && r.Build.Embeds == r.Settings.Previous[r.Build.Kind].Embeds
	return r.recordedSameServer || r.Scenario.Mode.FromPreviousBuild && same
}

// Claims returns the claims of a run that has ended, with the inputs that lead to them.
func (r *Run) Claims() ([]reports.Claim, json.RawMessage, error) {
	in := claimInputs{Full: r.Settings.Full, Random: r.Settings.Random, Missing: r.Settings.Backend.Capabilities(),
		Chosen: r.Chosen, Density: r.Settings.Density, Exits: !r.unwatched, Race: r.Build.Race,
		FastFailover: r.fastFailover, FailoverAfter: r.failoverAfter, SameServer: r.SameServer(),
		Revision: r.Scenario.Revision, AllFaults: r.Scenario.Observe.RecordsAllFaults}
	b, err := json.Marshal(in)
	if err != nil {
		return nil, nil, fmt.Errorf("encode the inputs of the claims: %w", err)
	}
	claims := append(r.Scenario.Claims(r), allStepsRan())
	if _, succeeded := r.Rec.Counts(); succeeded > 0 {
		claims = append(claims, answersMatch())
	}
	if r.assertionsRecorded() {
		claims = append(claims, r.assertionsHold(claims))
	}
	if in.AllFaults {
		claims = append(claims, r.faultFreeClaims()...)
	}
	if in.Race {
		claims = append(claims, noDataRace())
	}
	claims = r.withExitsClaim(claims)
	for i := range claims {
		claims[i].Spec = claims[i].Spec.Sparser(r.Settings.Density)
	}
	return claims, b, nil
}

// recordedBackend has the capabilities of the backend that a run was recorded on.
type recordedBackend struct {
	cluster.Backend
	missing cluster.Capabilities
}

func (b recordedBackend) Capabilities() cluster.Capabilities { return b.missing }

// RecordedClaims derives the claims that this version of a scenario makes about a recorded run.
func RecordedClaims(s Scenario, ev reports.Evidence, h *history.History) ([]reports.Claim, error) {
	var in claimInputs
	if err := history.DecodeJSON(ev.Inputs, &in); err != nil {
		return nil, fmt.Errorf("read the inputs of the claims: %w", err)
	}
	if err := failover.Check(in.FailoverAfter); err != nil {
		return nil, fmt.Errorf("read the inputs of the claims: %w", err)
	}
	if in.Revision > s.Revision {
		return nil, fmt.Errorf("the run used revision %d of %s, which needs a newer chaos", in.Revision, s.Name)
	}
	s.Revision = in.Revision
	s.Observe.RecordsAllFaults = in.AllFaults // runs of earlier releases lack the evidence
	build := cluster.Build{Kind: cluster.Kind(ev.Build.Kind), Version: ev.Build.Version, Digest: ev.Build.Digest,
		Race: in.Race}
	r, err := DryRun(s, Settings{
		Backend: recordedBackend{missing: in.Missing}, Build: build, NATSServer: build, Seed: ev.Seed, Full: in.Full,
		Random: in.Random, Env: ev.Env, Density: in.Density,
	})
	if err != nil {
		return nil, err
	}
	r.Rec, r.unwatched, r.fastFailover = history.Recorded(h), !in.Exits, in.FastFailover
	r.failoverAfter, r.recordedSameServer = in.FailoverAfter, in.SameServer
	if in.Chosen != nil {
		r.Chosen = in.Chosen
	}
	claims, _, err := r.Claims()
	return claims, err
}
