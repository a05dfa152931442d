package groupcommit_test

import (
	"errors"
	"os"
	"reflect"
	"syscall"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/membershipd/internal/seam/seamtest"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
)

func TestFailedSyncAnswersNothing(t *testing.T) {
	t.Parallel()
	n := newNode(t, config{AllowDirect: true})
	n.ask(publishes(1))
	answers := n.failGroup(publishes(10))
	for _, subject := range []string{"s.0", "$JS.API.DIRECT.GET.S", "$JS.API.STREAM.MSG.GET.S", "$JS.API.STREAM.INFO.S"} {
		n.must(n.js.Conn().PublishRequest(subject, answers.Subject, []byte(`{"seq":5}`)))
	}
	if m, err := answers.NextMsg(quiet); !errors.Is(err, nats.ErrTimeout) {
		t.Errorf("a client gets %v, %v", m, err)
	}
}

func TestFailedSyncSavesNoEviction(t *testing.T) {
	t.Parallel()
	n := newNode(t, config{MaxMsgs: 7})
	n.ask(publishes(7))
	n.fetchAcks(1)
	n.failGroup(publishes(2))
	await.Sleep(t.Context(), quiet)
	if n.savedAsDone(1) {
		t.Error("the consumer is done with a message that the next start finds again")
	}
}

// failGroup returns when the sync of these messages has failed. The subscription gets their answers.
func (n *node) failGroup(msgs []*nats.Msg) *nats.Subscription {
	block := reflect.ValueOf(n.replica.Store()).Elem().FieldByName("lmb").Elem()
	file, err := seamtest.Field[*os.File](block, "mfd")
	n.must(err)
	n.replica.WriteLock().Lock()
	*file, err = os.OpenFile(os.DevNull, os.O_WRONLY, 0) // it takes writes, and refuses a sync
	n.replica.WriteLock().Unlock()
	n.must(err)

	answers := n.together(msgs)
	select {
	case err := <-n.failures:
		if !errors.Is(err, syscall.EINVAL) {
			n.Errorf("the node stops with %v", err)
		}
	case <-time.After(servertest.WaitTimeout):
		n.Fatal("the node does not stop")
	}
	return answers
}
