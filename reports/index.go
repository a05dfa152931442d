package reports

import (
	"path"
	"slices"
	"time"
)

// IndexFormat is the format of index.json.
const IndexFormat = "unibus-index/2"

// RunInfo describes a whole run over several scenarios.
type RunInfo struct {
	ID      string    `json:"run"`
	Command string    `json:"command"`
	Seed    uint64    `json:"seed"`
	Backend string    `json:"backend"`
	Started time.Time `json:"started"`
	Seconds float64   `json:"seconds"`
	Missing []string  `json:"missing,omitempty"` // what this machine cannot do, one sentence each
	Shard   string    `json:"shard,omitempty"`   // "2/4" for a part of a run
}

// IndexEntry is one bundle of an index. The index is for people; gates verify the bundles
// themselves.
type IndexEntry struct {
	Dir     string  `json:"dir"` // below the index
	Status  Status  `json:"status"`
	Why     string  `json:"why"`
	Name    string  `json:"name"`
	Family  string  `json:"family,omitempty"`
	Seed    uint64  `json:"seed"`
	Seconds float64 `json:"seconds"`
	Ops     int     `json:"ops"`
	Command string  `json:"command,omitempty"`
	Digest  string  `json:"evidence_digest,omitempty"`
	// Timings are seconds, such as those of the "longest write gap".
	Timings map[string]float64 `json:"timings,omitempty"`
	Proof   *Proof             `json:"-"`
	// ReplacedBy is the folder of the repeat that counts in the place of this stalled run.
	ReplacedBy string `json:"replaced_by,omitempty"`
}

// Index is index.json.
type Index struct {
	Format  string       `json:"format"`
	Info    RunInfo      `json:"run"`
	Summary string       `json:"summary"`
	Bundles []IndexEntry `json:"bundles"`
}

// Proofs returns a proof for each bundle that counts. A scenario that the run planned and that left no
// bundle, as after Ctrl-C, is inconclusive.
func (x Index) Proofs() (all []Proof) {
	var plan Plan
	for _, e := range x.Bundles {
		if e.ReplacedBy == "" {
			all = append(all, e.ProofOrStandIn())
		}
		if e.Proof != nil && x.Info.Shard == "" && e.Proof.Evidence.Plan.Run == x.Info.ID {
			plan = plan.Latest(e.Proof.Evidence.Plan)
		}
	}
	for _, name := range plan.Scenarios {
		if !slices.ContainsFunc(x.Bundles, func(e IndexEntry) bool { return path.Base(e.Dir) == name }) {
			all = append(all, IndexEntry{Name: name, Status: StatusInconclusive,
				Why: "The scenario was planned, but wrote no proof."}.ProofOrStandIn())
		}
	}
	return all
}

// ProofOrStandIn returns the proof of the bundle. If that cannot be read, it returns a proof that has only the name and
// the status.
func (e IndexEntry) ProofOrStandIn() Proof {
	if e.Proof != nil {
		return *e.Proof
	}
	return Proof{Status: e.Status, Why: e.Why, Evidence: Evidence{Scenario: e.Name}}
}
