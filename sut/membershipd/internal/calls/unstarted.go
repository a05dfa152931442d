package calls

import (
	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/unexported"
)

// saveConsumer runs before the server deletes the Raft log of a consumer that does not start, and with it this
// node's votes and acks.
//
// A scale-down lowers num_replicas of a stream before that of its consumers. A node that restarts in between
// refuses them, so they start with the stream's number.
func (g *Guard) saveConsumer(stream streamName, name string, why error) {
	js, err := unexported.OpenAssigner(g.srv) // Start may come later
	if js == nil || err != nil {
		return
	}
	a := unexported.Asset{Account: stream.Account, Stream: stream.Stream, Consumer: new(server.ConsumerConfig),
		ConsumerName: name}
	node := js.Detach(a)
	if server.IsNatsErr(why, server.JSConsumerReplicasExceedsStream) && !js.Meta().Running {
		js.StartWithStreamReplicas(a)
	} else if node != nil {
		node.Stop()
		node.WaitForStop()
	}
}
