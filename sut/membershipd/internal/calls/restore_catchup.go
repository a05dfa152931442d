package calls

import (
	"context"
	"encoding/json"
	"sync"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/sut/await"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
)

// This file speeds up the followers' catch-up after a restore. While the leader proposes the restored
// consumers to the meta group, it drops catch-up requests, and a follower retries only after five
// seconds. The restoring client is waiting for those followers (restore_confirm.go), so the leader's
// node resends the requests.

// catchUpStartTimeout is how long a ready leader may take to get the first requested message to a follower.
const catchUpStartTimeout = 300 * time.Millisecond

// catchUpRequest has the fields that we need from the server's stream catch-up request.
type catchUpRequest struct {
	Peer       string `json:"peer"`
	FirstSeq   uint64 `json:"first_seq"`
	MinApplied uint64 `json:"min_applied"`
}

// watchCatchUps subscribes to the stream's catch-up requests until ctx is done, and calls
// resendIfDropped for the first request of each follower.
func (r receivedRestore) watchCatchUps(ctx context.Context) {
	sys, js := r.sysConn.Load(), r.assignments()
	if sys == nil || js == nil {
		return
	}
	var subject string
	js.WithAssignment(r.name.Account, r.name.Stream, func(a seam.Assignment) { subject = a.CatchUpSubject() })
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
		_ = sys.FlushTimeout(requestTimeout)
		context.AfterFunc(ctx, func() { _ = sub.Unsubscribe() })
	}
}

// resendIfDropped waits until the leader can serve a catch-up request, and publishes the request again
// if the follower has still received nothing.
func (r receivedRestore) resendIfDropped(ctx context.Context, sys *nats.Conn, msg *nats.Msg, request catchUpRequest) {
	ready := func() bool { _, _, applied := r.node.Progress(); return applied >= request.MinApplied }
	if !await.Until(ctx, restorePoll, ready) || !await.Sleep(ctx, catchUpStartTimeout) {
		return
	}
	progress, err := ask[replicaProgress](ctx, sys, progressSubject+request.Peer, r.name)
	if err == nil && progress.Copying && progress.LastSeq < request.FirstSeq {
		_ = sys.PublishMsg(msg)
	}
}
