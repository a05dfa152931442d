package guest

import (
	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/explore/variant"
	"github.com/unibus/unibus/scenarios/internal/plan/load"
	"github.com/unibus/unibus/scenarios/internal/plan/replicas"
	"github.com/unibus/unibus/scenarios/internal/run/simulated"
)

// replicasAgree returns the claims that the replicas of the workloads' streams have equal files.
// [engine.Converged] separately compares the state that the nodes report, for all streams.
func replicasAgree(r *engine.Run, parts []workloadPart, x simulated.Exploration) []reports.Claim {
	var targets []string // the streams to compare
	var mayLag []string  // the targets whose files may be behind the state that their node reports
	generated := false   // the jetstream workload, which creates streams at random, is among the parts
	for _, p := range parts {
		if p.mayBeDeleted(r) {
			r.NotExamined("The files of the streams of " + p.name + ": a step has deleted one, or a consumer.")
			continue
		}
		for _, l := range p.loads {
			targets = append(targets, l.ComparedStreams...)
			if p.name == "expiry" {
				mayLag = append(mayLag, l.ComparedStreams...)
			}
		}
		generated = generated || p.name == load.JetStream
	}
	if x.Stage == StageLagging || variant.HasGroup(x.Variant, variant.PeriodicSync) ||
		variant.HasGroup(x.Variant, variant.Encryption) {
		mayLag = targets
	}
	return replicas.Files{Targets: targets, MayLag: mayLag, Generated: generated}.Claims(r)
}
