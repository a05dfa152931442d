package calls

import (
	"errors"
	"os"
	"path/filepath"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
)

// This file preserves the Raft log of a replica that fails to start (workaround UnstartedLog).
//
// nats-server deletes that log (in processClusterCreateStream and processClusterCreateConsumer), although this node's
// copy has counted towards commits, and may hold acknowledged writes that the store lacks. The hooks here (see
// hooks.go) run just before the deletion. They detach the Raft node from the assignment, which is the meta group's
// record of the stream or consumer, so that the server finds nothing to delete. The assignment monitor
// (assignments.go) retries the replica later.

// keepStreamLog preserves the Raft log of a stream that failed to start, if the stream has files on this node.
func (g *Guard) keepStreamLog(name streamName) {
	if js := g.assignments(); js != nil && g.hasFiles(name) {
		g.workarounds.Count(workaround.UnstartedLog)
		stopGroup(js, seam.Asset{Account: name.Account, Stream: name.Stream})
	}
}

// hasFiles reports whether the stream may have a directory in this node's store.
func (g *Guard) hasFiles(name streamName) bool {
	_, err := os.Stat(filepath.Join(g.srv.StoreDir(), name.Account, "streams", name.Stream))
	return !errors.Is(err, os.ErrNotExist)
}

// keepConsumerLog preserves the Raft log, and so the votes and acks, of a consumer that failed to start.
//
// One failure is repaired at once. A scale-down lowers the stream's num_replicas before the
// consumers'. A node that restarts in between rejects the consumers for having more replicas than
// their stream, so they are started with the stream's replica count instead.
func (g *Guard) keepConsumerLog(e seam.Event) {
	assigner := g.assignments()
	if assigner == nil {
		return
	}
	g.workarounds.Count(workaround.UnstartedLog)
	// Any non-nil Consumer marks the asset as a consumer.
	consumer := seam.Asset{Account: e.Account, Stream: e.Stream, Consumer: new(server.ConsumerConfig),
		ConsumerName: e.Consumer}
	tooManyReplicas := server.IsNatsErr(e.Err, server.JSConsumerReplicasExceedsStream)
	// The immediate repair is possible only while the meta group still replays its log, before it counts as running.
	if !tooManyReplicas || assigner.Meta().Running {
		g.syncStandIns(nameOf(e), e.Consumer) // makes an interest stream keep this consumer's messages
		stopGroup(assigner, consumer)
		return
	}
	// Hide the Raft node from the server's cleanup, and apply the assignment again as if num_replicas were unset.
	assigner.DetachRaftNode(consumer)
	assigner.StartWithStreamReplicas(consumer)
}

// stopGroup detaches an asset's local Raft node from its assignment and stops it, which leaves its log on disk.
func stopGroup(js *seam.Assigner, a seam.Asset) {
	if node := js.DetachRaftNode(a); node != nil {
		node.Stop()
		node.WaitForStop()
	}
}
