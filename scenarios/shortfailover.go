package scenarios

import (
	"time"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/base/failover"
	"github.com/unibus/unibus/scenarios/internal/catalogue"
	"github.com/unibus/unibus/sut/cluster"
)

// shortFailoverGap is the longest allowed write gap. It is below [failover.DefaultTimeout], so a daemon
// that waits for the default timeout cannot meet it.
const shortFailoverGap = 2700 * time.Millisecond

// shortFailover returns the dataplane-pause scenario with the shortest --failover-after. Its limits are fixed
// instead of being derived from the timeout that the daemon reports, so it fails if the flag has no effect.
func shortFailover() engine.Scenario {
	s := dataplaneFailover("pause", "freezes", faults.Pause(), func(*engine.Run) fastGaps {
		return fastGaps{core: catalogue.FastSilenceGap, jetStream: catalogue.FastSilenceGap}
	})
	s.Name, s.Family = "short-failover", "short-failover"
	s.Nightly = true
	s.Only = cluster.Membershipd
	s.Cluster.FailoverAfter = failover.ShortTimeout
	s.Doc = "with --failover-after " + failover.ShortTimeout.String() + ", " + s.Doc
	claims := s.Claims
	frozen := engine.Window("pause-leader", "pause-leader-end")
	s.Claims = func(r *engine.Run) []reports.Claim {
		return append(claims(r), catalogue.WritesContinue("write-gap",
			catalogue.Writes{Window: frozen, MaxGap: shortFailoverGap, MinAcked: 20}))
	}
	return s
}
