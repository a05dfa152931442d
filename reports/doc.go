// Package reports defines the result of a scenario: its [Claim] list, the [Evidence] of a run, and the [Proof] with a
// verdict for each claim. The methods of a proof answer what every report asks: what failed first, why, and whether
// the scenario may be rerun. The packages below this one pass these types along:
//
//	history ─> bundle ─> internal/judge ─> render ─> outdir ─> gate
//	record     seal      run the checkers  HTML,     runs and   deploy
//	                     of package check  JUnit     journal    or not
//
// Package verify repeats the checking and the rendering of a stored bundle, and compares the results. Package attest
// signs bundles and the gate's approvals.
//
// All these packages use the following terms:
//
//   - A bundle is the folder of one run of one scenario.
//   - The history is the recording of a run's operations and faults. The evidence is the history and the other files
//     that the run produced. Sealing lists their digests in the manifest, so that later changes show.
//   - A claim is a property that a checker tests against the history. To judge a bundle is to check all its claims. The
//     result is the proof. A witness is an event that a checker cites for a failure.
//   - A negative control is a claim that is expected to fail. A self-test corrupts a copy of the history to confirm
//     that a checker notices.
//   - An output folder holds the bundles of one or more runs, and a journal of every attempt at a scenario.
//   - The gate decides from the bundles whether a build may be deployed.
package reports
