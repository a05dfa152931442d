package explore

import (
	"cmp"
	"time"

	"github.com/unibus/unibus/scenarios/internal/base/failover"
	"github.com/unibus/unibus/scenarios/internal/explore/guest"
	"github.com/unibus/unibus/sut/cluster"
)

// This file decides which --failover-after the nodes of an exploration get. That flag is how long a membershipd leader
// may be silent before it is replaced. Older daemons lack the flag and behave as with failover.ShortTimeout. A finding,
// the saved plan of a failed run, stores the value so that a replay behaves the same.

// failoverAfter returns the nodes' effective --failover-after. For a daemon without that flag it returns the
// equivalent value, and for nats-server 0.
func (s Setup) failoverAfter() Offset {
	if !s.job.Build.TakesFailoverAfter {
		return Offset(failover.CommonTimeout(s.job.Build)) // failover.ShortTimeout for an older daemon, 0 for nats-server
	}
	return cmp.Or(s.FailoverAfter, Offset(failover.DefaultTimeout))
}

// failoverFlag returns the value to pass as --failover-after, or 0 to omit the flag. A finding stores the
// default explicitly, but an exact replay needs the original command line, which had no flag.
func (t Target) failoverFlag() time.Duration {
	if t.FailoverAfter == Offset(failover.DefaultTimeout) {
		return 0
	}
	return time.Duration(t.FailoverAfter)
}

// storedFailover returns the --failover-after of a finding read from a file. If the finding stores none, its
// daemon predates the flag and the equivalent value is used.
func (t Target) storedFailover(kind cluster.Kind) (Offset, error) {
	// A Build with only its Kind set lacks the flag, so CommonTimeout returns failover.ShortTimeout for membershipd and 0
	// otherwise.
	after := cmp.Or(time.Duration(t.FailoverAfter), failover.CommonTimeout(cluster.Build{Kind: kind}))
	return Offset(after), failover.Check(after)
}

// shortFaultPhase returns the length of a short fault phase. It grows with --failover-after, because otherwise few
// pauses and partitions would last long enough to cause a failover.
func (s Setup) shortFaultPhase() Offset {
	return Offset(guest.ShortFaultPhase) + max(0, s.failoverAfter()-Offset(failover.ShortTimeout))
}
