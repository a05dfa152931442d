package seam

import (
	"context"
	"testing"
	"time"

	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
)

// A mirror asks its origin again only after it has given up the earlier request. Until then it serves what it has.
//
//workaround:test mirror-reads
func TestMirrorGivesUpALostRequest(t *testing.T) {
	t.Parallel()
	if workaround.FromContext(t.Context()).CountIfOn(workaround.MirrorReads) {
		ShortenSourceWait()
	}
	srv, nc := standalone(t)
	origin, err := nc.SubscribeSync("origin.>")
	if err != nil {
		t.Fatal(err)
	}
	request(t, nc, "STREAM.CREATE.M", `{"name":"M","mirror":{"name":"S","external":{"api":"origin"}}}`)
	lost, err := origin.NextMsg(servertest.WaitTimeout)
	if err != nil || lost.Reply == "" {
		t.Fatalf("the origin got %v: %v", lost, err)
	}
	const soon = 25 * time.Second // the server's own wait is longer
	ctx, cancel := context.WithTimeout(t.Context(), soon)
	defer cancel()
	givenUp := func() bool { return !srv.GlobalAccount().SubscriptionInterest(lost.Reply) }
	if !await.Until(ctx, 50*time.Millisecond, givenUp) {
		t.Error("the mirror still waits for the answer")
	}
}
