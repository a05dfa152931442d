package explore

import (
	"slices"
	"strings"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/generate"
	"github.com/unibus/unibus/scenarios/internal/load"
	"github.com/unibus/unibus/scenarios/simulated"
	"github.com/unibus/unibus/sut/cluster"
)

// replicasAgree is the claim about the files of the workloads' streams. What the nodes report about
// these and all other streams is compared by [engine.Converged].
func replicasAgree(r *engine.Run, parts []part, v simulated.Variant) []reports.Claim {
	c := check.ReplicaAgreement{Source: history.SourceBlocks, AllowDeleted: true,
		Nodes: min(len(r.Plan.Nodes()), cluster.DefaultSize)}
	for _, p := range parts {
		for _, l := range p.loads {
			c.Targets = append(c.Targets, l.Replicas...)
		}
		if p.name == load.JetStream {
			c.Configured = true
			r.Rec.Last(func(h *history.History) { c.Targets = append(c.Targets, generatedFiles(h)...) })
		}
	}
	switch {
	case c.Nodes == 1 || deleted(r):
		return nil
	case hasGroup(v, encryption):
		r.NotExamined("The files of encrypted streams; their replicas are compared by what the nodes report.")
		return nil
	case len(c.Targets) == 0:
		return nil
	}
	return []reports.Claim{engine.Claim("replicas-agree",
		"The files of all replicas hold the same messages, every checksum verified.", c)}
}

// generatedFiles lists the streams that the generator has created, and that end with several replicas
// in files.
func generatedFiles(h *history.History) (targets []string) {
	created, replicated := map[string]bool{}, map[string]bool{}
	for i := range h.Ops {
		if _, name, ok := strings.Cut(h.Ops[i].Key, ".API.STREAM.CREATE."); ok && h.Ops[i].Target == generate.Target {
			created[name] = true
		}
	}
	for _, r := range h.Replicas {
		if r.Source == history.SourceJsz {
			replicated[r.Target] = r.Replicas > 1
		}
	}
	for _, r := range h.Replicas {
		_, name, _ := strings.Cut(r.Target, "/")
		if r.Source == history.SourceBlocks && created[name] && replicated[r.Target] && !slices.Contains(targets, r.Target) {
			targets = append(targets, r.Target)
		}
	}
	return targets
}
