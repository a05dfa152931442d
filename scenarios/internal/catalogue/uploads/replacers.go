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
	"github.com/unibus/unibus/scenarios/internal/base/pace"
	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/sut/base/await"
)

const (
	bucket = "files"
	stream = "OBJ_" + bucket

	clientCount = 9
	// With these values, a replacement takes longer than nats.go waits before it retries a chunk.
	chunkCount, chunkSize, chunkInterval = 16, 256, 30 * time.Millisecond

	retryEvery = 100 * time.Millisecond
)

// replacers is a workload in which each client puts an object, replaces it slowly, and moves on to a new name. No
// object is written a third time, so no later Put can hide a loss.
//
// A Put returns no revision, so the clients number the versions themselves and store the number in the object's
// description.
type replacers struct {
	workload.Group

	stores   []jetstream.ObjectStore
	versions atomic.Uint64
}

func (*replacers) Name() string { return "uploads to " + bucket }

func (w *replacers) Setup(ctx context.Context, e *workload.Env) error {
	if err := w.Connect(ctx, e, "upload", clientCount); err != nil {
		return err
	}
	w.stores = make([]jetstream.ObjectStore, clientCount)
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
			if w.put(ctx, i, name, 0) == history.OK { // the first version is written without pauses
				w.put(ctx, i, name, chunkInterval)
			}
		}
		return 0 // no operations were skipped
	})
}

// put stores a new version of the named object, sleeping for pause before each read of its content, and records the
// operation.
func (w *replacers) put(ctx context.Context, client int, name string, pause time.Duration) history.Outcome {
	version := w.versions.Add(1)
	op := history.Op{Kind: history.Put, Target: bucket, Key: name, Value: strconv.FormatUint(version, 10)}
	meta := jetstream.ObjectMeta{Name: name, Description: op.Value,
		Opts: &jetstream.ObjectMetaOptions{ChunkSize: chunkSize}}
	return w.Members[client].Do(ctx, &op, workload.APITimeout, func(ctx context.Context) error {
		// Remove the deadline. nats.go then applies a timeout to each message, and purges the uploaded chunks after an
		// error.
		ctx = context.WithoutCancel(ctx)
		if _, err := w.stores[client].Put(ctx, meta, slowReader{bytes.NewReader(contentOf(version)), pause}); err != nil {
			// Do not wrap err. One rejected message says nothing about the others, so the Put must not be classified by that
			// message's error.
			return errors.New(err.Error())
		}
		op.Seq = version
		return nil
	})
}

// contentOf returns the content of a version. Every chunk is unique, so a missing or misplaced chunk is detected.
func contentOf(version uint64) (content []byte) {
	for i := range chunkCount {
		content = fmt.Appendf(content, "%*s", chunkSize, fmt.Sprintf("version %d, chunk %d", version, i))
	}
	return content
}

// slowReader sleeps before each Read.
type slowReader struct {
	io.Reader

	pause time.Duration
}

func (r slowReader) Read(p []byte) (int, error) {
	<-time.After(r.pause)
	return r.Reader.Read(p)
}
