// Package runner carries out a run of the chaos harness: it chooses a backend, builds the programs, runs the selected
// scenarios and writes the report. [Run] does all of it:
//
//	sweep ── build ──┬── docker, process: suite (Ginkgo, parallel processes) ──┬── report, status
//	                 └── simulation: this process ──────────────────────────────┘
//
// The sweep removes what dead runs left behind. [RunFile] runs a user's file instead of built-in scenarios, [Resume]
// continues an unfinished run, [RunForGate] adds what the gate requires to a run, [Soak] runs many seeds, and [Shrink]
// minimizes a failing plan.
//
// The package uses these terms:
//
//   - A scenario is one test of a cluster under faults. The catalogue is the set of built-in scenarios. The core
//     scenarios, which have the label "founding", start first.
//   - An experiment is a scenario that a user describes in a file. A plan lists the steps of one scenario. A
//     [reports.Plan] is different: it lists the scenarios of a run.
//   - A claim is a property that a scenario checks. A proof holds the verdicts of a scenario's claims, and a bundle is
//     the folder with the proof and its evidence.
//   - The gate (package reports/gate) decides from the bundles whether a build may be deployed.
//
// Only one run at a time writes to an output folder: see [Lock].
package runner

import (
	"os"

	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/sut/cluster"
)

// Options of a run.
type Options struct {
	Scenarios string // names and families, comma separated; "" for all that are not nightly
	SUT       string // system under test: see [program.Parse]
	Previous  string // file of the build that upgrades begin with; "" builds one
	Backend   string // "docker", "simulation", "process" or "auto"
	Sync      string // JetStream's sync policy: "always", or an interval; "" means always
	Seed      uint64
	Seeded    bool // the seed was given; otherwise a run draws one
	Procs     int  // most clusters at once
	Full      bool // every case instead of a sample, and the nightly scenarios
	Race      bool // the servers have Go's race detector, and are child processes
	Random    engine.RandomFaults
	Shard     string // "2/4" for a part of the scenarios; "" for all
	RunID     string // of all shards; "" makes one

	Out     string // folder for bundles and reports
	JSON    bool   // progress and result as JSON lines
	Claims  bool   // print every claim
	DryRun  bool   // print the plans, and run nothing
	Version string // of this program, for the proofs

	FileSystem cluster.FileSystem // of scenarios with power failures or disk faults
	// Regressions is a folder of findings and experiments that run after the scenarios, on the same build.
	Regressions string

	// FailFast interrupts the run at its first failure.
	FailFast bool

	file    fileArguments // zero unless a file runs
	resumed *resumption   // nil for a new run
	forGate bool          // [RunForGate] has chosen the scenarios
	mayFail string        // a scenario to which FailFast does not apply
	lock    *os.File      // of Out, if the caller has locked it to read the earlier runs
}
