package groupcommit_test

import (
	"errors"
	"os"
	"reflect"
	"syscall"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/sut/membershipd/internal/seam/seamtest"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
)

func TestFailedSyncAnswersNothing(t *testing.T) {
	t.Parallel()
	n := newNode(t, config{AllowDirect: true})
	n.ask(publishes(1))
	block := reflect.ValueOf(n.replica.Store()).Elem().FieldByName("lmb").Elem()
	file, err := seamtest.Field[*os.File](block, "mfd")
	n.must(err)
	*file, err = os.OpenFile(os.DevNull, os.O_WRONLY, 0) // it takes writes, and refuses a sync
	n.must(err)

	answers := n.together(publishes(10))
	select {
	case err := <-n.failures:
		if !errors.Is(err, syscall.EINVAL) {
			t.Errorf("the node stops with %v", err)
		}
	case <-time.After(servertest.Patience):
		t.Fatal("the node does not stop")
	}
	for _, subject := range []string{"s.0", "$JS.API.DIRECT.GET.S", "$JS.API.STREAM.MSG.GET.S", "$JS.API.STREAM.INFO.S"} {
		n.must(n.js.Conn().PublishRequest(subject, answers.Subject, []byte(`{"seq":5}`)))
	}
	if m, err := answers.NextMsg(quiet); !errors.Is(err, nats.ErrTimeout) {
		t.Errorf("a client gets %v, %v", m, err)
	}
}
