package load

import (
	"fmt"
	"regexp"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/plan/generate"
	"github.com/unibus/unibus/sut/base/spelling"
	"github.com/unibus/unibus/sut/cluster/launch"
)

// This file defines the workload that sends random requests with package generate. Its one claim is decided by a model
// of JetStream, which checks every recorded answer.

// JetStream is the name of the workload that generates random streams, consumers and operations.
const JetStream = "jetstream"

// JetStreamOptions configures the [JetStream] workload.
type JetStreamOptions struct {
	Features []string `json:"features,omitempty" doc:"the options and operations to use; default: a random subset"`
	Clients  int      `json:"clients,omitempty" max:"32" doc:"the number of clients"`
	Streams  int      `json:"streams,omitempty" max:"32" doc:"the number of streams at the start"`
	Rate     float64  `json:"rate,omitempty" max:"1000" doc:"operations per second for each client"`
}

func jetStream() Definition {
	return define(Definition{
		Name: JetStream,
		Doc:  "uses random streams, consumers and API calls; every response must match a model of NATS",
		// The example fixes the features, because random ones may hit a nats-server bug or change the
		// leaders of other workloads' streams.
		example: []Spec{{Do: JetStream, Args: []byte(`{"features": ["replicas", "max_msgs", "msg_id", "consumers"]}`)}},
	}, JetStreamOptions{Clients: 4, Streams: 2, Rate: 20}, func(o JetStreamOptions, b *specBuilder) (Load, error) {
		if err := generate.Check(o.Features, ""); err != nil { // "" is the newest release
			return Load{}, err
		}
		// Exploring is set during exploration, which continues many simulated runs from one snapshot. IgnoreSeed makes their
		// operations differ, although the seed is the same.
		g := &generate.Generator{Features: o.Features, Clients: o.Clients, Streams: o.Streams, Rate: o.Rate,
			IgnoreSeed: b.Context.Exploring}
		return Load{Clients: clients(g), claims: func(r *engine.Run) []reports.Claim {
			return []reports.Claim{ModelClaim(r, false /* noLoss */)}
		}}, nil
	})
}

// ModelClaim returns the claim that a model of NATS allows everything that package generate
// recorded. For noLoss, see [check.JetStream.NoLoss].
func ModelClaim(r *engine.Run, noLoss bool) reports.Claim {
	model := check.JetStream{Version: r.Settings.Build.Version, NoLoss: noLoss}
	if r.Cluster != nil {
		// The model must know whether a crash may lose acked writes, and whether a quota may refuse a request.
		model.Unsynced, model.SyncSeconds = periodicSync(launch.SyncPolicy(r.Cluster.Spec()))
		model.Quotas = quotaSetting.MatchString(fmt.Sprint(r.Cluster.Spec().Settings))
	}
	return engine.Claim("model-allows", "Every response, every delivery and the final state are consistent with a model "+
		"of JetStream and core NATS.", model)
}

// periodicSync reports whether a sync policy syncs at an interval rather than on every write. An
// interval of 0 seconds stands for the default of the nats-server release.
func periodicSync(policy string) (periodic bool, seconds float64) {
	interval, err := spelling.ParseDuration(policy)
	if err != nil {
		interval, _ = spelling.ParseDuration(policy + "s") // nats-server reads a number as seconds
	}
	return policy != "always", interval.Seconds()
}

// quotaSetting matches the server settings that limit storage or assets, at any nesting depth.
var quotaSetting = regexp.MustCompile(`max_(file|mem|ha_assets|consumers|ack_pending)`)
