package uploads

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/scenarios/workload/pace"
	"github.com/unibus/unibus/sut/await"
)

const (
	bucket = "files"
	stream = "OBJ_" + bucket

	clients = 9
	// A replacement takes longer than nats.go waits before it repeats a chunk.
	chunks, chunkSize, chunkEvery = 16, 256, 30 * time.Millisecond

	retryEvery = 100 * time.Millisecond
)

// replacers put an object, replace it slowly, and go on with the next. So no later Put hides a loss. A Put has no
// revision: the clients number the versions, and an object's description has that number.
type replacers struct {
	workload.Group

	stores   []jetstream.ObjectStore
	versions atomic.Uint64
}

func (*replacers) Name() string { return "uploads to " + bucket }

func (w *replacers) Setup(ctx context.Context, e *workload.Env) error {
	if err := w.Connect(ctx, e, "upload", clients); err != nil {
		return err
	}
	w.stores = make([]jetstream.ObjectStore, clients)
	config := jetstream.ObjectStoreConfig{Bucket: bucket, Replicas: len(e.Nodes())}
	for i, c := range w.Members {
		err := pace.Until(ctx, time.Minute, retryEvery, func(ctx context.Context) (err error) {
			ctx, cancel := context.WithTimeout(ctx, workload.APITimeout)
			defer cancel()
			w.stores[i], err = c.JS.CreateObjectStore(ctx, config)
			return err
		})
		if err != nil {
			return fmt.Errorf("create the bucket: %w", err)
		}
	}
	return nil
}

func (w *replacers) Run(ctx context.Context, e *workload.Env) error {
	return w.Each(ctx, e, func(c *workload.Client, i int) int {
		rng := c.RandFor(c.Name)
		for n := 0; await.Sleep(ctx, time.Duration(rng.Int64N(int64(retryEvery)))); n++ {
			name := fmt.Sprintf("%s.%d.%d", c.Name, c.Runs, n)
			if w.put(ctx, i, name, 0) == history.OK {
				w.put(ctx, i, name, chunkEvery)
			}
		}
		return 0
	})
}

func (w *replacers) put(ctx context.Context, client int, name string, pause time.Duration) history.Outcome {
	version := w.versions.Add(1)
	op := history.Op{Kind: history.Put, Target: bucket, Key: name, Value: strconv.FormatUint(version, 10)}
	meta := jetstream.ObjectMeta{Name: name, Description: op.Value,
		Opts: &jetstream.ObjectMetaOptions{ChunkSize: chunkSize}}
	return w.Members[client].Do(ctx, &op, workload.APITimeout, func(ctx context.Context) error {
		// Without a deadline, nats.go gives each message a timeout, and purges its chunks after an error.
		ctx = context.WithoutCancel(ctx)
		if _, err := w.stores[client].Put(ctx, meta, slowReader{bytes.NewReader(contentOf(version)), pause}); err != nil {
			return errors.New(err.Error()) // not wrapped: the refusal of one message says nothing of the others
		}
		op.Seq = version
		return nil
	})
}

// contentOf returns chunks that all differ.
func contentOf(version uint64) (content []byte) {
	for i := range chunks {
		content = fmt.Appendf(content, "%*s", chunkSize, fmt.Sprintf("version %d, chunk %d", version, i))
	}
	return content
}

type slowReader struct {
	io.Reader

	pause time.Duration
}

func (r slowReader) Read(p []byte) (int, error) {
	<-time.After(r.pause)
	return r.Reader.Read(p)
}
