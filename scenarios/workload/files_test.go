//go:build long

package workload_test

import (
	"context"
	"errors"
	"io"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/workload"
)

// An object store that cannot be read proves nothing. One that lacks chunks has lost objects.
func TestUnreadableObjects(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		breakIt func(ctx context.Context, js jetstream.JetStream, s jetstream.Stream) error
		want    check.Verdict
	}{
		"no consumer can be made": {func(ctx context.Context, js jetstream.JetStream, s jetstream.Stream) error {
			cfg := s.CachedInfo().Config
			cfg.MaxConsumers = 1
			if _, err := s.CreateConsumer(ctx, jetstream.ConsumerConfig{Durable: "only"}); err != nil {
				return err
			}
			_, err := js.UpdateStream(ctx, cfg)
			return err
		}, check.Inconclusive},
		"chunks are gone": {func(ctx context.Context, _ jetstream.JetStream, s jetstream.Stream) error {
			return s.DeleteMsg(ctx, 2)
		}, check.Fail},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ctx, b := newTestbed(t, 1)
			b.start(ctx, t)
			w := &workload.Files{Clients: 1}
			setUp(ctx, t, b, w)
			run(ctx, t, b, []workload.Workload{w}, func() { b.awaitOK(ctx, t, history.Create, 1) })
			js := w.Members[0].JS
			s, err := js.Stream(ctx, "OBJ_files")
			if err != nil {
				t.Fatal(err)
			}
			if err := c.breakIt(ctx, js, s); err != nil {
				t.Fatal(err)
			}
			err = w.Drain(ctx, b.env)
			if r := check.Judge(check.KeyRemoval{Target: "files"}, b.history(t)); r.Verdict != c.want ||
				(err != nil) != (c.want == check.Inconclusive) {
				t.Errorf("got %+v after the error %v, want %s", r, err, c.want)
			}
		})
	}
}

// lossyStore loses the second message of its bucket before a Put returns.
type lossyStore struct {
	jetstream.ObjectStore

	stream jetstream.Stream
}

func (s lossyStore) Put(ctx context.Context, meta jetstream.ObjectMeta, r io.Reader) (*jetstream.ObjectInfo, error) {
	info, err := s.ObjectStore.Put(ctx, meta, r)
	return info, errors.Join(err, s.stream.DeleteMsg(ctx, 2))
}

func TestAnUnreadableUploadIsALoss(t *testing.T) {
	t.Parallel()
	ctx, b := newTestbed(t, 1)
	b.start(ctx, t)
	w := &workload.Files{Clients: 1, Bytes: 1 << 20}
	setUp(ctx, t, b, w)
	c := w.Members[0]
	store, errStore := c.JS.ObjectStore(ctx, "files")
	stream, errStream := c.JS.Stream(ctx, "OBJ_files")
	if err := errors.Join(errStore, errStream); err != nil {
		t.Fatal(err)
	}
	put := history.Op{Kind: history.Create, Target: "files", Key: "a", Value: "a"}
	workload.PutStock(w, ctx, c, lossyStore{store, stream}, &put)
	if err := w.Drain(ctx, b.env); err != nil {
		t.Fatal(err)
	}
	if r := check.Judge(check.KeyRemoval{Target: "files"}, b.history(t)); r.Code != check.CodeAckedMissing {
		t.Errorf("got %+v, want a loss", r)
	}
}
