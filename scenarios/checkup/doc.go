// Package checkup inspects a running NATS cluster and reports problems that cause, or are about to
// cause, data loss or an outage. It implements 'chaos check'; docs/check.md is the user's guide
// and lists the checks.
//
// A checkup only reads. It uses the monitoring endpoints, over HTTP ([Monitor]) or through the
// system account ([Connection]), and read-only JetStream API calls. [RunArchive] reads the same
// monitoring data from a file.
//
//	Source ──> snapshot ──checks──> Finding ──> Report
//
// # Snapshots
//
// [Run] merges what its sources report into a snapshot, which parts of the code call a look. It then
// applies the table of checks in checks.go. Each check has a judge function, which computes findings
// from the snapshot, and may have a probe, which first fetches data that only this check needs.
//
// One snapshot cannot tell a fault from a transient state: the replicas of a busy stream differ at
// any instant, and elections end by themselves. If the first snapshot has a finding from a check
// that is marked mayBeTransient, Run waits for secondLook (two seconds) and takes
// another. Only the findings of the last snapshot are reported. A third snapshot is taken if the
// second reached more servers or accounts than the first. invariant.go explains how two snapshots
// can be compared safely.
//
// # Access and coverage
//
// There are three levels of access: the INFO message that a server sends to every client (the
// greeting), one account's JetStream API, and the monitoring endpoints of all servers. Each check
// declares the level that it needs.
//
// Absent data must never look like a healthy cluster, so the report lists what was not examined.
// Something is missing if the cluster did not report it, or if the login may not ask for it. That
// makes the report incomplete. Something is skipped if it only adds to the other checks, as message
// samples do, or if no login could reveal it.
//
// # Terms
//
//   - A node is a server that responded.
//   - An asset is a stream or a consumer.
//   - A realm is a set of servers that share one namespace of streams: the members of a meta group,
//     or a standalone server.
//   - An origin is a stream that a mirror or source copies from.
//   - A hole is a sequence between a stream's first and last that has no message.
//   - An invariant is a function that checks one asset and returns violations, which are then
//     grouped into findings.
//   - A proof is a command that reproduces a finding's damage on a new, disposable cluster.
package checkup
