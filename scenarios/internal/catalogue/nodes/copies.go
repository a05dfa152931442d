package nodes

import (
	"context"
	"fmt"
	"time"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/catalogue"
	"github.com/unibus/unibus/scenarios/traffic"
	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/sut/cluster"
)

// Streams that the servers fill from others.
const (
	refundsStream = "REFUNDS"
	mirrorStream  = "ORDERS_MIRROR" // of the orders
	salesStream   = "SALES"         // sources the orders and the refunds
	bucketMirror  = "KV_mirror"     // of the bucket

	copiesMoved   = 30 * time.Second // at most
	copiesDownFor = 5 * time.Second
	copiesFor     = 40 * time.Second // in which a mirror may be cut off from its origin
	// maxOldRead is in seconds. A mirror may need 20 s to notice that it is cut off.
	maxOldRead = 25
)

// moveCopies gives the copies a new leader while their origins have none. Its first request to them
// is then lost.
func moveCopies() engine.Step {
	return engine.Do("make the third node the leader of the copies", func(ctx context.Context, r *engine.Run) error {
		third := r.Plan.Others(r.Chosen["origins"][0], r.Chosen["copies"][0])[0]
		for _, stream := range []string{bucketMirror, mirrorStream, salesStream} {
			if err := r.Env.LeadFrom(ctx, stream, third, copiesMoved); err != nil {
				return engine.ClusterFailed(err)
			}
		}
		return nil
	})
}

// Copies kills the node that leads streams and a bucket, then the one that leads their copies.
func Copies() engine.Scenario {
	return engine.Scenario{
		Name: "copies", Family: "copies", Seconds: 100, Nightly: true,
		Doc: "the leader of the origin streams is killed while their mirrors and a sourcing stream change leader, then " +
			"that leader is killed: every message is copied once and in order, and stale reads stay within a limit",
		Needs: []cluster.Capability{cluster.CapLifecycle},
		Steps: func(*engine.Plan) []engine.Step {
			refunds, bucket := traffic.Orders(), traffic.KV()
			refunds.Label, refunds.Target, refunds.Subjects = "refund", refundsStream, []string{"refunds.>"}
			refunds.Publishers = 2
			bucket.Mix = workload.Mix{Put: 10, Update: 10, Get: 10, Direct: 40}
			clients := []workload.Workload{
				traffic.Orders(), refunds, bucket,
				&workload.Copy{Target: mirrorStream, Mirror: traffic.OrdersStream},
				&workload.Copy{Target: salesStream, Sources: []string{traffic.OrdersStream, refundsStream}},
				&workload.Copy{Target: bucketMirror, Mirror: traffic.BucketStream},
			}
			return catalogue.UnderLoad(clients,
				engine.Choose("origins", faults.Follower(faults.MetaGroup)), // no leader can be moved without a meta leader
				traffic.MakeLeaderOf("origins", traffic.OrdersStream, refundsStream, traffic.BucketStream),
				engine.Choose("copies", catalogue.OrdersFollower()),
				traffic.MakeLeaderOf("copies", mirrorStream, salesStream, bucketMirror),
				engine.Inject("origins-leader", faults.Kill(), engine.Chosen("origins")), moveCopies(),
				engine.Hold("one node down", copiesDownFor), engine.Heal("origins-leader"),
				engine.Converge("after the first kill"),
				engine.Hold("all nodes are healthy", copiesFor),
				engine.Inject("copies-leader", faults.Kill(), faults.Leader("BUS/"+mirrorStream)),
				engine.Hold("one node down", copiesDownFor), engine.Heal("copies-leader"),
				engine.Converge("after the second kill"), engine.MoreOps(traffic.OpsBetween),
			)
		},
		Claims: func(r *engine.Run) []reports.Claim {
			return []reports.Claim{
				engine.Claim("mirror-complete",
					"The mirror of a stream ends up with the same messages as its origin, at the same sequences.",
					check.StreamCopy{Target: mirrorStream, Origins: []string{traffic.OrdersStream}, Mirror: true, MinMessages: 200}),
				engine.Claim("sources-complete",
					"A stream with two sources ends up with every message from both, exactly once and in the order of its source.",
					check.StreamCopy{Target: salesStream, Origins: []string{traffic.OrdersStream, refundsStream}, MinMessages: 50}),
				engine.Claim("bucket-mirror-complete", "The mirror of a bucket ends up with the same revisions as its origin.",
					check.StreamCopy{Target: bucketMirror, Origins: []string{traffic.OrdersBucket}, Mirror: true, MinMessages: 20}),
				engine.Claim("reads-are-fresh", fmt.Sprintf("No direct get returns a value that was overwritten more than %d s "+
					"earlier, even if the mirror also answers direct gets.", maxOldRead),
					check.StaleReads{Target: traffic.OrdersBucket, MaxAgeSeconds: maxOldRead}),
				engine.Claim("refunds-intact", "No acknowledged message in REFUNDS is lost.",
					check.StreamAccounting{Target: refundsStream, MinAcked: 50}),
				traffic.StreamIntact(200), traffic.KVLinearizable(r, 50), traffic.KVDurable(), engine.Converged(r),
				engine.ReplicasAgree(traffic.OrdersReplicas, traffic.BucketReplicas, "BUS/"+mirrorStream, "BUS/"+salesStream),
				engine.FaultsInForce(r),
				engine.EnoughTraffic(check.Preconditions{MinOps: 800, MinBefore: 100, MinDuring: 20, MinAfter: 20,
					Drained: []string{traffic.OrdersStream, refundsStream, traffic.OrdersBucket}}),
			}
		},
	}
}
