// Package traffic is what clients do in most scenarios, and the claims that must hold for it.
//
// The clients work on a stream ORDERS, a key-value bucket orders, a work queue JOBS and a stream
// LEDGER with conditional publishes. On membershipd they also change settings through the control
// API.
package traffic

import (
	"slices"
	"time"

	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/workload"
)

// What the clients write to, as operations name it.
const (
	OrdersStream = "ORDERS"
	OrdersBucket = "kv-orders"
	BucketStream = "KV_" + OrdersBucket // the stream behind OrdersBucket
	JobsStream   = "JOBS"
	LedgerStream = "LEDGER"
	Settings     = workload.ControlTarget // through membershipd's control API
)

// The same as nodes name their replicas: ACCOUNT/STREAM.
const (
	OrdersReplicas   = "BUS/" + OrdersStream
	BucketReplicas   = "BUS/" + BucketStream
	SettingsBucket   = "UNIBUS_settings"
	SettingsReplicas = "CONTROL/KV_" + SettingsBucket
	UsersReplicas    = "CONTROL/KV_UNIBUS_users"
	OrdersConsumer   = OrdersReplicas + "/" + workload.Durable // of [PullConsumer]
	JobsConsumer     = "BUS/" + JobsStream + "/" + workload.Durable
)

// Rates are low enough that a machine with two cores does not become the thing that is tested. They
// count per second and client.
const (
	Publishers   = 6 // two start at each node
	PublishRate  = 10
	PayloadBytes = 256
	repeatShare  = 0.1 // of the acknowledged messages are published again through another node

	KVClients = 3
	KVKeys    = 5
	kvRate    = 15

	ControlClients = 3
	ControlKeys    = 3
	controlRate    = 5

	PullClients = 3

	Followers  = 2 // ordered consumers, and as many watchers
	jobRate    = 2
	ledgerRate = 3
)

// Successful operations that show a steady state.
const (
	OpsBefore  = 200 // before the first fault
	OpsBetween = 60  // between two faults
)

// UnderLoad starts a cluster, runs steps while clients use it, and reads everything back.
func UnderLoad(clients []workload.Workload, steps ...engine.Step) []engine.Step {
	return slices.Concat([]engine.Step{
		engine.StartAll(), engine.Converge("first start"), engine.StartLoad(clients...), engine.MoreOps(OpsBefore),
	}, steps, []engine.Step{
		engine.StopLoad(), engine.Converge("at the end"),
	})
}

// Standard is the traffic of most scenarios: writers, consumers that follow them, a work queue and
// conditional publishes.
func Standard(p *engine.Plan) []workload.Workload {
	orders := Orders()
	orders.Repeat = repeatShare
	return append(writers(p, orders),
		&workload.OrderedConsumer{Target: OrdersStream, Clients: Followers},
		&workload.Watcher{Target: OrdersBucket, Clients: Followers},
		&workload.WorkQueue{Target: JobsStream, Rate: jobRate, Repeat: repeatShare},
		&workload.Appends{Target: LedgerStream, Rate: ledgerRate},
		&workload.Described{Streams: []string{OrdersStream, BucketStream, JobsStream, LedgerStream}},
	)
}

// Writers is the part of [Standard] that writes to the orders and the settings.
func Writers(p *engine.Plan) []workload.Workload { return writers(p, Orders()) }

func writers(p *engine.Plan, orders *workload.Streams) []workload.Workload {
	ws := []workload.Workload{orders, KV()}
	if p.Server().HasControlAPI() {
		ws = append(ws, Control())
	}
	return ws
}

// Orders is publishers on OrdersStream.
func Orders() *workload.Streams {
	return &workload.Streams{Target: OrdersStream, Publishers: Publishers, Rate: PublishRate, PayloadBytes: PayloadBytes,
		SparesOutages: true}
}

// KV is clients that put, compare-and-set and read keys of OrdersBucket.
func KV() *workload.KV {
	return &workload.KV{Target: OrdersBucket, Clients: KVClients, Keys: KVKeys, Rate: kvRate}
}

// Control is clients that do the same with Settings.
func Control() *workload.Control {
	return &workload.Control{Clients: ControlClients, Keys: ControlKeys, Rate: controlRate}
}

// PullConsumer is clients of one durable consumer that waits for confirmed acks.
func PullConsumer() *workload.PullConsumer {
	return &workload.PullConsumer{Target: OrdersStream, Clients: PullClients}
}

// TwoBlocks is how many messages of [FillBlocks] fill two blocks of nats-server, of 8 MiB each. The
// Raft log has then been compacted: otherwise it would write the first messages again at a start.
const TwoBlocks = 2600

// FillBlocks is publishers that write large messages as fast as the cluster accepts them. Messages
// from 8 KiB on would be compressed in the Raft log.
func FillBlocks() *workload.Streams {
	w := Orders()
	w.PayloadBytes, w.Rate, w.Timeout = 7<<10, 300, 5*time.Second
	return w
}

// FillTimeout is enough to fill two blocks.
const FillTimeout = 75 * time.Second

// UntilTwoBlocks waits until [FillBlocks] has filled two blocks.
func UntilTwoBlocks() engine.Step { return engine.MoreOpsWithin(TwoBlocks, FillTimeout) }
