// Package explore searches for unknown bugs by injecting random faults into simulated clusters and checking what
// the clients observed. It implements 'chaos explore'. docs/explore.md describes it for users.
//
// # Approach
//
// The simulation is deterministic and can be snapshotted. The explorer forms a cluster once, takes a snapshot when
// the faults are about to begin, and branches several runs from it. Like a coverage-guided fuzzer, it spends more
// runs where it reached rare code or states:
//
//	cluster with a few workloads ── snapshot ──┬── run: random faults ── recovery ── claims
//	                                           ├── run ── something new ── snapshot ──┬── run
//	cluster with other workloads ── ...        └── ...                                └── ...
//
// The harness, which contains the clients, runs [Scenario] on a simulated machine. The rest of this package runs
// outside the simulation. Its injector applies the "direct" faults, which need exact timing or may overlap, and
// passes all other steps to the harness.
//
// # A run
//
//  1. A cluster gets a random topology, settings, workloads and kinds of faults, and runs until its stage (see
//     [Stages]). Two runs branch from that state, or up to six if they keep reaching new behaviour.
//  2. Faults are injected for a few seconds. In half of the clusters, goroutines also pause at locks.
//  3. Every workload must be served again, in some clusters with a node down. In every second run, all nodes then
//     restart.
//  4. All data is read back, through the API and from the nodes' files, and the claims are checked.
//
// Direct faults begin at an exact microsecond and have no probe, which is the measurement that confirms a fault's
// effect. The harness's steps have probes, and begin within 50 ms of their time. If another fault prevents or hides
// such a step, the summary counts it as not taken.
//
// # Terms
//
//   - A step is a fault or an operator action with a start time. Its verb is its name in the fault catalogue.
//   - A [Start] describes a cluster up to the beginning of the fault phase. A [Run] adds steps and seeds.
//   - A claim is a property that is checked after a run. A [Failure] is a claim that did not hold, and
//     failures with the same claim, code and [Identity] have one cause.
//   - A [Finding] is a failing run in the form that is saved and replayed.
//   - A variation of a run has the same steps but other seeds.
//   - A script is a run with a fixed list of requests in place of random workloads.
//   - The generator is the jetstream workload, which sends random requests. Its features are the stream options and
//     operations that it may use. All other workloads are fixed.
//   - To draw is to pick at random from a seed.
//
// # Invariants
//
// With the same builds, a [Run] determines its execution byte for byte. Nothing that varies between hosts, such as a
// local path, may enter the simulation. A finding stores the steps that were generated, so its replay does not depend
// on how the explorer generates them.
//
// By default the explorer generates only faults that the build promises to survive, so that a failure indicates a bug.
// Setup.promisesToSurvive decides that for each kind of fault, and the planner decides it for combinations of faults.
//
// # Files
//
// explore.go has the search loop and play.go executes one run. swarm.go picks clusters, draw.go picks fault
// timelines, and aim.go triggers faults on Raft events. novelty.go, corpus.go and mutate.go provide the coverage
// guidance. baseline.go compares failures with another build, and shrink.go and shrinkscript.go minimize them.
package explore
