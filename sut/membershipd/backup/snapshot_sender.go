package backup

import (
	"context"
	"errors"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/membershipd/control"
)

// This file notices that the sender of a snapshot has failed. A dead server just sends nothing more, and a timeout
// alone would have to be long enough for a slow disk or link.

// silenceBeforeCheck is how long a snapshot may send nothing before its sender is checked, and between two checks.
const silenceBeforeCheck = time.Second

var errSenderGone = errors.New("the stream has a new leader, or the connection was interrupted")

// A senderWatch knows which server sends a snapshot: the stream's leader at the time of the request.
type senderWatch struct {
	client     *control.Client
	stream     string
	leader     *jetstream.ClusterInfo // nil outside a cluster
	reconnects uint64
}

func watchSender(c *control.Client, stream string, leader *jetstream.ClusterInfo) *senderWatch {
	return &senderWatch{client: c, stream: stream, leader: leader, reconnects: c.Conn().Stats().Reconnects}
}

// await calls receive, which waits for something from the sender. If that takes long and the sender is gone, await
// cancels receive and returns errSenderGone.
func (w *senderWatch) await(ctx context.Context, receive func(context.Context) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	check := time.AfterFunc(silenceBeforeCheck, func() {
		if await.Until(ctx, silenceBeforeCheck, func() bool { return w.isGone(ctx) }) {
			cancel(errSenderGone)
		}
	})
	defer check.Stop()
	err := receive(ctx)
	if err != nil && errors.Is(context.Cause(ctx), errSenderGone) {
		return errSenderGone
	}
	return err
}

// isGone reports whether chunks were lost with the connection, or the stream has had an election. The time of the
// election also shows that the only replica of a stream has restarted.
func (w *senderWatch) isGone(ctx context.Context) bool {
	if w.client.Conn().Stats().Reconnects != w.reconnects {
		return true
	}
	var now jetstream.StreamInfo
	// A request that is sent during the election gets no response, so do not wait long for one.
	err := callWithin(ctx, 2*silenceBeforeCheck, w.client, "STREAM.INFO."+w.stream, nil, &now)
	if err != nil || w.leader == nil || now.Cluster == nil || now.Cluster.Leader == "" {
		return false
	}
	since, sinceThen := now.Cluster.LeaderSince, w.leader.LeaderSince
	return now.Cluster.Leader != w.leader.Leader || since != nil && sinceThen != nil && !since.Equal(*sinceThen)
}
