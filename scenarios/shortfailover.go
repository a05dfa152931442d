package scenarios

import (
	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/base/failover"
	"github.com/unibus/unibus/scenarios/internal/catalogue"
	"github.com/unibus/unibus/sut/cluster"
)

// beforeDefault is a write gap in seconds that no daemon keeps which waits for [failover.Default].
const beforeDefault = 2.7

// shortFailover is dataplane-pause with the shortest --failover-after. Its bounds do not follow what the daemon
// states, so it fails if the flag has no effect.
func shortFailover() engine.Scenario {
	s := dataplaneFailover("pause", "freezes", faults.Pause(), func(*engine.Run) (core, jetstream float64) {
		return catalogue.FastSilenceGap, catalogue.FastSilenceGap
	})
	s.Name, s.Family, s.Nightly, s.Only = "short-failover", "short-failover", true, cluster.Membershipd
	s.FailoverAfter, s.Doc = failover.ShortTimeout, "with --failover-after "+failover.ShortTimeout.String()+", "+s.Doc
	claims, frozen := s.Claims, engine.Window("pause-leader", "pause-leader-end")
	s.Claims = func(r *engine.Run) []reports.Claim {
		return append(claims(r), catalogue.WritesGoOn("write-gap", frozen, beforeDefault, 20))
	}
	return s
}
