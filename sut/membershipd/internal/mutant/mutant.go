// Package mutant seeds bugs in the daemon, to show that the harness finds them. A release contains
// none: [Planted] is a constant, so the compiler removes the code of all other bugs. A test checks
// the binary.
//
//	clean.go              //go:build !mutant                             Planted = None
//	healthz_process.go    //go:build mutant && mutant_healthz_process    Planted = HealthzProcess
//	...                   one file for each bug, which describes it
//
// A build has at most one seeded bug. With the tag mutant alone, or with two bugs, the package does
// not compile. 'chaos mutants' builds all of them in turn, and reports which claim catches each.
package mutant

import "sync/atomic"

// Bug is a seeded bug, by its name in 'chaos mutants --mutant'. Its build tag is "mutant_" and the
// name with underscores.
type Bug string

// None is the value in every normal build.
const None Bug = ""

// Lost is state of [IndexLostOnReconnect]. A release does not use it.
var Lost atomic.Bool

// The seeded bugs. Each has a file that describes it.
const (
	AcksBeforeMajority     Bug = "acks-before-majority"
	AcksBeforeSync         Bug = "acks-before-sync"
	AuditSkipped           Bug = "audit-skipped"
	BootstrapGivesUp       Bug = "bootstrap-gives-up"
	BootstrapRecreates     Bug = "bootstrap-recreates"
	BucketsAtR1            Bug = "buckets-at-r1"
	CASIgnored             Bug = "cas-ignored"
	DiskKeepsDisabled      Bug = "disk-keeps-disabled"
	ForeignIdentity        Bug = "foreign-identity"
	ForgottenKept          Bug = "forgotten-kept"
	HealthzCached          Bug = "healthz-cached"
	HealthzIgnoresStreams  Bug = "healthz-ignores-streams"
	HealthzProcess         Bug = "healthz-process"
	IndexLostOnReconnect   Bug = "index-lost-on-reconnect"
	LameDuckDrops          Bug = "lame-duck-drops"
	RepairAlone            Bug = "repair-alone"
	RepliesUnchecked       Bug = "replies-unchecked"
	ResourcesNotAsked      Bug = "resources-not-asked"
	RightsAtLoginOnly      Bug = "rights-at-login-only"
	RoomRevokeOpen         Bug = "room-revoke-open"
	SeedTwice              Bug = "seed-twice"
	SlowFailover           Bug = "slow-failover"
	SuccessBeforeConfirmed Bug = "success-before-confirmed"
	SyncNotAlways          Bug = "sync-not-always"
	WatcherSkips           Bug = "watcher-skips"
)
