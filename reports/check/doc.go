// Package check decides whether a recorded run kept the guarantees that a scenario claims.
//
// A [Checker] is a pure function of a [history.History] and of its own parameters. It never
// contacts a cluster, so anyone can recheck a stored run and get the same [Result].
//
// # Soundness
//
// A history shows only what clients and probes observed. A checker therefore fails a run only if no
// legitimate behavior explains those observations. It relies on all times being on one clock, and on
// the meaning of [history.Outcome]: an operation with an unknown outcome may take effect at any later
// time, or never.
//
// A pass needs evidence too. If the history has too little, the verdict is [Inconclusive]. Each
// checker also supplies self-tests (see [Corruption]), which damage a copy of a passing history to
// show that the checker would have noticed.
//
// # Terms
//
//   - A claim is a checker with its parameters, see [Spec]. A proof is the stored outcome of a run's
//     claims.
//   - A promise is the guarantee that a failure violates, with its source.
//   - A violation is one way of breaking a promise. It has a stable code and a count, and its
//     witnesses point to occurrences in the history.
//   - A judgement is a checker's findings before they become a Result.
//   - A figure is a named number in a result.
//   - A read-back, or drain, is the contents of a stream or bucket as read after the workload.
//   - An inventory lists the sequences that a stream held at one moment of the run.
//   - A ledger lists the messages that a stream may have stored, and what may have removed them.
//   - An operator action is a deliberate change to a stream or consumer, such as a purge.
//   - Test clients belong to the harness. The application is the user's program under test.
//
// # Adding a checker
//
// A checker is a struct of parameters that implements Checker. Put it in its own file, with its codes
// and promises, and add it to [checkers]. Tag the minimums that [Spec.Sparser] should scale, and
// optionally provide a [Headline]. Its test needs an example history, see coverage_test.go.
package check
