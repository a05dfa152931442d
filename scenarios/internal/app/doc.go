// Package app runs a user's applications against the cluster under test, injects faults into them,
// and builds the claims about their behavior.
//
// The applications are black boxes in any language. The harness learns what they do from their NATS
// traffic, their output and exit codes, their health URLs, and commands that the user provides.
//
//	Runner ── instance ── process ──> tap ──> cluster
//	              └── its output ──> log, operations, claims
//
// # Terms
//
//   - An application ([Spec]) is a command line, a Go package or a Compose service.
//   - An instance is one replica of an application. It keeps its name across restarts.
//   - A process is one execution of an instance: a child process, a program on a simulated machine,
//     or a container in the test's private copy of a Compose project.
//   - The tap (package tap) is a proxy between the instances and the nodes. It records their NATS
//     traffic in the history and applies faults to individual messages.
//   - A driver (package drive) generates load. Its requests can carry unique values, which a verify
//     command ([Verify]) later looks for in the application's database or other effects.
//   - The [Runner] owns all of these for one run.
//
// # A run
//
//  1. Start the applications, run the setup steps, wait for connections, and record a baseline of
//     normal activity (start.go, setup.go).
//  2. Inject faults into the cluster and the applications ([Runner.Strike]).
//  3. Wait until the applications work again (steps.go).
//  4. Stop the drivers, run the verify commands, and read the streams back (verify.go, streams.go).
//  5. Build the claims from the history ([Config.Claims]).
//
// # Invariants
//
// Claims depend only on the [Config] and the recorded run, so every observation must be recorded.
// What could not be checked does not pass silently: notExamined records a sentence that reports show
// alongside the verdict. An exit that the harness caused never counts as an application failure.
package app
