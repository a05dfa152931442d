package calls

import (
	"errors"
	"os"
	"path/filepath"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
)

// keepLog stops the Raft group of a stream that does not start. The server is about to delete its log, which
// may have acknowledged messages that the store lacks.
func (g *Guard) keepLog(name streamName) {
	if js := g.assignments(); js != nil && g.hasFiles(name) {
		g.set.Count(workaround.UnstartedLog)
		stopGroup(js, seam.Asset{Account: name.Account, Stream: name.Stream})
	}
}

func (g *Guard) hasFiles(name streamName) bool {
	_, err := os.Stat(filepath.Join(g.srv.StoreDir(), name.Account, "streams", name.Stream))
	return !errors.Is(err, os.ErrNotExist)
}

// saveConsumer runs before the server deletes the Raft log of a consumer that does not start, and with it this
// node's votes and acks.
//
// A scale-down lowers num_replicas of a stream before that of its consumers. A node that restarts in between
// refuses them, so they start with the stream's number.
func (g *Guard) saveConsumer(e seam.Event) {
	js := g.assignments()
	if js == nil {
		return
	}
	g.set.Count(workaround.UnstartedLog)
	a := seam.Asset{Account: e.Account, Stream: e.Stream, Consumer: new(server.ConsumerConfig), ConsumerName: e.Consumer}
	if !server.IsNatsErr(e.Err, server.JSConsumerReplicasExceedsStream) || js.Meta().Running {
		g.standIn(nameOf(e), e.Consumer)
		stopGroup(js, a)
		return
	}
	js.Detach(a)
	js.StartWithStreamReplicas(a)
}

// stopGroup keeps the log of this node's member, which has counted towards commits.
func stopGroup(js *seam.Assigner, a seam.Asset) {
	if node := js.Detach(a); node != nil {
		node.Stop()
		node.WaitForStop()
	}
}
