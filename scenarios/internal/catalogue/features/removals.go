// Package features has scenarios of single features of JetStream.
package features

import (
	"cmp"
	"context"
	"syscall"
	"time"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/plan/load"
	"github.com/unibus/unibus/scenarios/traffic"
	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/sut/cluster"
)

// What is removed: keys, jobs, the oldest messages, and objects.
const (
	sessionsBucket = "sessions"
	noticesStream  = "NOTICES" // each notice goes to two consumers
	recentStream   = "RECENT"
	filesStore     = "files"

	noticesKept    = 20 // further notices are refused
	recentMessages = 40
	removalDown    = 3 * time.Second
	noticesPaused  = 14 * time.Second // longer than the fault
	recreation     = 30 * time.Second // until a stream can be created again: an election or two
	jobsRepeated   = 8 * time.Second  // in which jobs are published again that another leader took
)

// formerIDs are those that the scenario's claims have in stored proofs and policies.
var formerIDs = map[string]string{"large-objects-intact": "objects-stay-removed", "limits-exact": "recent-kept"}

// Removals kills the leaders of a bucket whose keys are removed, and of streams whose messages are.
func Removals() engine.Scenario {
	clients := workloadList{
		load.NewSpec(load.Interest, noticesStream, load.InterestOptions{MaxMsgs: noticesKept}),
		{Do: load.KeyRemoval, To: sessionsBucket}, {Do: load.Refusals, To: traffic.JobsStream},
		load.NewSpec(load.Limits, recentStream, load.TrimOptions{Rate: 10, MaxMsgs: recentMessages}),
		{Do: load.LargeObjects, To: filesStore},
		load.NewSpec(load.Recreate, "", load.RecreateOptions{Within: faults.Duration(recreation)}),
	}
	return engine.Scenario{
		Name: "removals", Family: "removals", Seconds: 75, Nightly: true,
		Observe: engine.Observe{MinDensity: 1},
		Doc: "keys, jobs, objects, old messages and whole streams are deleted, purged or expire, and a consumer is paused, " +
			"while leaders and then all nodes are killed: nothing that was removed reappears, and nothing disappears early",
		Needs: []cluster.Capability{cluster.CapLifecycle},
		Steps: func(p *engine.Plan) []engine.Step {
			return clients.steps(p, func(set load.Set) []engine.Step {
				return removalFaults(set[0].Clients[0].(*workload.WorkQueue))
			})
		},
		Claims: func(r *engine.Run) []reports.Claim {
			cs := clients.claims(r)
			for i, c := range cs {
				cs[i].ID = cmp.Or(formerIDs[c.ID], c.ID)
			}
			return append(cs,
				engine.Claim("pause-kept", "A paused consumer delivers nothing, even after its leader is killed.",
					check.DeliveryTimes{Target: noticesStream, MinPauses: 1}),
				engine.ConsumersAgree(clients.createdNames(r, true)...), engine.Converged(r),
				nodesAgree(clients.createdNames(r, false)...), engine.FaultsInForce(r),
				engine.EnoughTraffic(check.Preconditions{MinOps: 300, MinBefore: 100, MinDuring: 20, MinAfter: 20,
					Drained: []string{sessionsBucket, traffic.JobsStream, noticesStream, recentStream, filesStore}}))
		},
	}
}

func removalFaults(notices *workload.WorkQueue) []engine.Step {
	return []engine.Step{
		engine.Choose("jobs", faults.Follower("BUS/"+traffic.JobsStream)),
		traffic.MakeLeaderOf("jobs", traffic.JobsStream), engine.Hold("jobs are published again", jobsRepeated),
		engine.Inject("kill-bucket", faults.Kill(), faults.Leader("BUS/KV_"+sessionsBucket)),
		engine.Hold("one node down", removalDown), engine.Heal("kill-bucket"), engine.Converge("after the first kill"),
		engine.Choose("streams", faults.Leader("BUS/"+traffic.JobsStream)),
		traffic.MakeLeaderOf("streams", noticesStream, recentStream, "OBJ_"+filesStore),
		engine.Do("pause a consumer of the notices", func(ctx context.Context, _ *engine.Run) error {
			if err := notices.Pause(ctx, notices.Consumers[0], noticesPaused); err != nil {
				return engine.ClusterFailed(err)
			}
			return nil
		}),
		engine.Inject("kill-streams", faults.Kill(), engine.Chosen("streams")),
		engine.Hold("one node down", removalDown), engine.Heal("kill-streams"), engine.Converge("after the second kill"),
		engine.Hold("the pause ends", noticesPaused), engine.PauseLoad(), engine.Converge("before the last kill"),
		engine.StopAll(syscall.SIGKILL), engine.StartAll(), engine.Converge("after the last kill"), engine.ResumeLoad(),
		engine.MoreOps(traffic.OpsBetween),
	}
}

// nodesAgree compares what the nodes report, and not their files: a killed node starts without the
// end of its files, and repeats what its Raft log has. It then writes some removals only to
// index.db, every few minutes and when it is stopped.
func nodesAgree(streams ...string) reports.Claim {
	return engine.Claim("replicas-agree", "The three nodes report the same messages.",
		check.ReplicaAgreement{Targets: streams, Source: history.SourceJsz, AllowDeleted: true})
}
