// Package script represents a test as an explicit list of requests, waits and faults.
//
// A failure found by random exploration can be reproduced from its seed only while the harness stays the same. A
// script needs no seed, so it runs on every backend and survives changes to the harness. It can also be minimized:
//
//	history ── FromHistory ──> hundreds of steps ── Shrink ──> a few steps ──> a plan, or an exported Go test
//
// This package defines, validates and transforms scripts, and compares answers with expectations. Package plan runs
// scripts, using the clients of generate.Player, which comments here call the player.
//
// # Terms
//
//   - A recorded step was lifted from a history. A written step comes from a user's experiment file, and has a line
//     number. One entry of such a file may expand to several steps.
//   - A step's number is its index plus one.
//   - An answer is a message received in response to a step. A [Reply] is the parsed form of a step's answers, and a
//     [Gist] is their one-line summary.
//   - A want is the result that a step must get: a gist ([Step.Want]) or an [Expectation].
//   - The model is the checker that decides which answers JetStream may give. It also applies to steps without a want.
//   - The audit reads back what the cluster stores, after the last step.
//   - A witness is an operation that a checker cited as evidence of a failure.
//   - A missed step did not happen as written, for example because the client could not send it.
//
// # Invariants
//
// A missed step makes a run inconclusive, unless the step is allowed to fail. It must neither satisfy a want nor make
// a later want fail; see missed.go.
//
// Scripts are stored as JSON in plans and regression tests, so JSON keys and the wording of gists must stay stable.
//
// The files wire.go, expect.go, outage.go, reply.go and value.go are copied into exported tests, so that those tests
// evaluate a want as the harness does. These files must not use the rest of the package, and may import only nats.go
// and the standard library.
package script
