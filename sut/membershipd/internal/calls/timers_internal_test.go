package calls

import (
	"errors"
	"io"
	"log/slog"
	"sync"
	"testing"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
)

type unreadable struct{ server.StreamStore }

func (unreadable) LoadLastMsg(string, *server.StoreMsg) (*server.StoreMsg, error) {
	return nil, io.ErrUnexpectedEOF
}

func TestAMarkerRemovesNoUnreadableMessage(t *testing.T) {
	t.Parallel()
	srv := servertest.Start(t, servertest.Standalone(t.TempDir()))
	js := servertest.JetStream(t, servertest.Connect(t, srv))
	if _, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "S"}); err != nil {
		t.Fatal(err)
	}
	replica, _ := seam.FindStream(srv, "$G", "S")
	s := &stream{replica: replica, store: unreadable{}, log: slog.New(slog.DiscardHandler)}
	_, err := s.tryFire(new(sync.Mutex), seam.TimerPublisher{}, seam.TimerMessage{Subject: "S"}, 0)
	if !errors.Is(err, io.ErrUnexpectedEOF) {
		t.Errorf("got %v, want the error of the store", err)
	}
}
