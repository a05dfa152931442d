package explore

import (
	"cmp"
	"time"

	"github.com/unibus/unibus/scenarios/internal/base/failover"
	"github.com/unibus/unibus/scenarios/internal/explore/guest"
	"github.com/unibus/unibus/sut/cluster"
)

// failoverAfter is the setting that the nodes have, or behave like; 0 for nats-server.
func (s Setup) failoverAfter() Offset {
	if !s.job.Build.TakesFailoverAfter {
		return Offset(failover.Common(s.job.Build))
	}
	return cmp.Or(s.FailoverAfter, Offset(failover.Default))
}

// failoverFlag is 0 for the default. A finding names that too, but its replay needs the same command line.
func (t Target) failoverFlag() time.Duration {
	if t.FailoverAfter == Offset(failover.Default) {
		return 0
	}
	return time.Duration(t.FailoverAfter)
}

// storedFailover returns the setting of a finding that was read. A daemon for which it names none had no such flag.
func (t Target) storedFailover(kind cluster.Kind) (Offset, error) {
	after := cmp.Or(time.Duration(t.FailoverAfter), failover.Common(cluster.Build{Kind: kind}))
	return Offset(after), failover.Check(after)
}

// shortFaults grows with the setting. Otherwise few freezes and partitions would outlast a failover.
func (s Setup) shortFaults() Offset {
	return Offset(guest.ShortFaults) + max(0, s.failoverAfter()-Offset(failover.Short))
}
