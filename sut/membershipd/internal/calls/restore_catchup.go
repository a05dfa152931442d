package calls

import (
	"context"
	"encoding/json"
	"sync"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
)

// This file speeds up the followers' catch-up after a restore. While the leader proposes the restored
// consumers to the meta group, it drops catch-up requests, and a follower retries only after five
// seconds. The restoring client is waiting for those followers (restore_confirm.go), so the leader's
// node resends the requests.
//
// In nats-server, a follower publishes a streamSyncRequest on the stream's sync subject in the system account, and
// the leader serves it in stream.runCatchup.

// catchUpStartTimeout is how long a ready leader may take to get the first requested message to a follower.
const catchUpStartTimeout = 300 * time.Millisecond

// catchUpRequest has the fields that we need from the server's stream catch-up request.
type catchUpRequest struct {
	Peer       string `json:"peer"`        // the follower's Raft peer ID
	FirstSeq   uint64 `json:"first_seq"`   // the first message that the follower lacks
	MinApplied uint64 `json:"min_applied"` // the log index that the leader must have applied to serve it
}

// watchCatchUps subscribes to the stream's catch-up requests until ctx is done, and calls
// resendIfDropped for the first request of each follower.
func (r receivedRestore) watchCatchUps(ctx context.Context) {
	sys, assignments := r.sysConn.Load(), r.assignments()
	if sys == nil || assignments == nil {
		return
	}
	var subject string
	assignments.WithAssignment(r.name.Account, r.name.Stream, func(a seam.Assignment) { subject = a.CatchUpSubject() })
	var seenPeers sync.Map
	sub, err := sys.Subscribe(subject, func(msg *nats.Msg) {
		var request catchUpRequest
		if json.Unmarshal(msg.Data, &request) != nil {
			return
		}
		if _, seen := seenPeers.LoadOrStore(request.Peer, true); !seen {
			go r.resendIfDropped(ctx, sys, msg, request)
		}
	})
	if err == nil { // after an error, the followers still retry by themselves
		// Wait until the server has the subscription, so that no request from now on is missed.
		_ = sys.FlushTimeout(requestTimeout)
		context.AfterFunc(ctx, func() { _ = sub.Unsubscribe() })
	}
}

// resendIfDropped waits until the leader can serve a catch-up request, and publishes the request again
// if the follower has still received nothing.
func (r receivedRestore) resendIfDropped(ctx context.Context, sys *nats.Conn, msg *nats.Msg, request catchUpRequest) {
	ready := func() bool { _, _, applied := r.node.Progress(); return applied >= request.MinApplied }
	if !await.Until(ctx, restorePollInterval, ready) || !await.Sleep(ctx, catchUpStartTimeout) {
		return
	}
	progress, err := ask[replicaProgress](ctx, sys, progressSubject+request.Peer, r.name)
	receivedNothing := progress.Copying && progress.LastSeq < request.FirstSeq
	if err == nil && receivedNothing {
		// msg still has the follower's reply subject, so the leader sends the messages there.
		_ = sys.PublishMsg(msg)
	}
}
