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

// firstCopyWithin is how soon a follower has the first message for which it asks a leader that is ready.
const firstCopyWithin = 300 * time.Millisecond

// catchUpRequest is a part of the server's message with which a follower asks for messages.
type catchUpRequest struct {
	Peer       string `json:"peer"`
	FirstSeq   uint64 `json:"first_seq"`
	MinApplied uint64 `json:"min_applied"`
}

// repeatCatchUps sends a follower's first request again if that brings no message, until ctx ends. The leader drops
// requests while it hands the restored consumers to the meta group, and the follower would wait for five seconds.
func (r restored) repeatCatchUps(ctx context.Context) {
	sys, js := r.system.Load(), r.assignments()
	if sys == nil || js == nil {
		return
	}
	var subject string
	js.With(r.name.Account, r.name.Stream, func(a seam.Assignment) { subject = a.CatchUpSubject() })
	var heard sync.Map
	sub, err := sys.Subscribe(subject, func(msg *nats.Msg) {
		var request catchUpRequest
		if json.Unmarshal(msg.Data, &request) != nil {
			return
		}
		if _, again := heard.LoadOrStore(request.Peer, true); !again {
			go r.repeatCatchUp(ctx, sys, msg, request)
		}
	})
	if err == nil { // after any error the followers ask again themselves
		_ = sys.FlushTimeout(answerWait)
		context.AfterFunc(ctx, func() { _ = sub.Unsubscribe() })
	}
}

func (r restored) repeatCatchUp(ctx context.Context, sys *nats.Conn, msg *nats.Msg, request catchUpRequest) {
	ready := func() bool { _, _, applied := r.node.Progress(); return applied >= request.MinApplied }
	if !await.Until(ctx, restorePoll, ready) || !await.Sleep(ctx, firstCopyWithin) {
		return
	}
	has, err := ask[copyState](ctx, sys, copySubject+request.Peer, r.name)
	if err == nil && has.Copying && has.LastSeq < request.FirstSeq {
		_ = sys.PublishMsg(msg)
	}
}
