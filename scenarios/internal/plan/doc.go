// Package plan describes a test run as a single value, a [Plan], that can be stored as JSON.
//
// Tests come from several front ends. Each front end produces a plan, so that all tests are validated, run and
// reproduced in the same way. [Plan.Check] validates a plan without starting anything, and [Plan.Scenario] converts it
// into a scenario for package engine.
//
//	catalogue   chaos.yaml   natstest   planner   finding
//	    └───────────┴───────────┼──────────┴─────────┘
//	          plan = topology + workloads + steps + seed
//	                            │
//	                         engine ──> history ──> checkers ──> report
//
// A plan has one of two forms. Either workloads run continuously while steps inject faults (scenario.go), or a script
// lists every request and fault explicitly (script.go and package script).
//
// # Terms
//
//   - An object is a stream or consumer that the plan creates.
//   - A workload is a group of test clients. A load is a workload that has been instantiated for one run.
//   - A step is a fault, an operator action such as moving a stream, or an engine command such as a wait. Its verb
//     says which, and its target says on which nodes, stream or consumer.
//   - A spare node is in the topology, but joins the cluster only when a step adds it.
//   - A claim is a statement about a run that a checker decides from the recorded history.
//   - A measurement is a history event with named values, called figures, for a claim to check.
//   - A bundle is the folder with a run's history, logs and report.
//
// # Invariants
//
// Most methods assume that the plan has passed Check, and ignore the errors that Check would have reported.
//
// The plan, the server kind and the seed determine the random steps. [Plan.ForRun] can therefore be called separately
// for a run's steps and for its claims.
//
// A plan may contain secrets. Print or publish only the result of [Plan.Redacted].
package plan
