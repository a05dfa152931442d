package users

import (
	"errors"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
)

func TestANodeWaitsForTheDeletionOfAnother(t *testing.T) {
	t.Parallel()
	nc := servertest.Connect(t, servertest.Start(t, &server.Options{DontListen: true}))
	var n1, n2 deletions
	_, err1 := n1.listen(nc, "n1")
	_, err2 := n2.listen(nc, "n2")
	if err := errors.Join(err1, err2); err != nil {
		t.Fatal(err)
	}
	_ = n2.do(func() error {
		began := time.Now()
		if n1.await(t.Context(), map[string]bool{"n2": true, "older": true}); time.Since(began) < peersWait {
			t.Error("n1 goes on while n2 deletes a consumer")
		}
		return nil
	})
	if _, err := nc.Request(deletionWaitSubject+"n2", nil, servertest.WaitTimeout); err != nil {
		t.Errorf("n2 after its deletion: %v", err)
	}
}
