package backup

import (
	"context"
	"sync"

	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/membershipd/internal/fence"
)

// This file reserves the names of the streams that a restore uploads.
//
// A name is free between the deletion of a replaced stream and the upload, and again after each failed upload. An
// application that declares its stream would create an empty one then, which accepts messages and so cannot be replaced
// any more. Each node keeps a reservation only in memory and only briefly, so that a killed command blocks nothing. The
// restore therefore renews it, which also informs a node that has restarted.

// reserveNames keeps clients from creating the run's streams until release is called.
func (r *restoration) reserveNames(ctx context.Context) (release func()) {
	// Nodes do not respond to these requests. The reply subject is only there because the API drops a request without one.
	reply := r.client.Conn().NewInbox()
	announce := func(purpose fence.Purpose) {
		for _, s := range r.streams {
			request := apiRequest("STREAM.UPDATE."+s.Name, purpose, nil)
			request.Reply = reply
			_ = r.client.Conn().PublishMsg(request) // the next renewal makes up for a failure
		}
	}
	announce(fence.Reserve)
	ctx, stop := context.WithCancel(context.WithoutCancel(ctx)) // the cleanup after an interrupt needs the names too
	var renewer sync.WaitGroup
	renewer.Go(func() {
		for await.Sleep(ctx, fence.RenewalInterval) {
			announce(fence.Reserve)
		}
	})
	return func() {
		stop()
		renewer.Wait()
		announce(fence.Release)
		roundTrip(context.WithoutCancel(ctx), r.target) // sends the release before the command exits
	}
}
