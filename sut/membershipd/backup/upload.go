package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/membershipd/control"
)

// This file uploads a stream's snapshot to the node that restores it, one chunk at a time.

// end tells nats-server that no more comes, and waits until it has unpacked the rest. If the stream is
// deleted meanwhile, the server finds its own files missing, and the node must start again.
func end(ctx context.Context, c *control.Client, subject string) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), chunkTimeout)
	defer cancel()
	_ = send(ctx, c, &nats.Msg{Subject: subject}, nil) // after an error the server gives up by itself
}

// upload sends data to the subject that the server has opened for the restore of a stream.
func upload(ctx context.Context, c *control.Client, stream, subject string, data io.Reader,
	progress func(copied int64)) error {
	buf := make([]byte, min(maxChunkSize, c.Conn().MaxPayload()))
	start, size := time.Now(), minChunkSize
	for copied := int64(0); ; {
		n, err := io.ReadAtLeast(data, buf[:min(size, len(buf))], 1)
		if err != nil && err != io.EOF { //nolint:errorlint // a wrapped EOF is a copy that is cut short
			return err
		}
		if n == 0 {
			return confirmUpload(ctx, c, stream, subject)
		}
		chunk, sent := &nats.Msg{Subject: subject, Data: buf[:n]}, time.Now()
		err = send(ctx, c, chunk, nil)
		for copied == 0 && errors.Is(err, nats.ErrNoResponders) && time.Since(start) < chunkTimeout &&
			await.Sleep(ctx, pollInterval) { // the connected node does not know the subject yet, so no node has the chunk
			err = send(ctx, c, chunk, nil)
		}
		if err != nil && copied > 0 {
			return explainAbandoned(err)
		}
		if err != nil {
			return err
		}
		copied, size = copied+int64(n), nextChunkSize(size, time.Since(sent))
		progress(copied)
	}
}

// explainAbandoned says what "no responders" means in the middle of an upload. It returns other errors unchanged.
func explainAbandoned(err error) error {
	if errors.Is(err, nats.ErrNoResponders) {
		return fmt.Errorf("the node has stopped, or has given up after %v without progress: %w", chunkTimeout, err)
	}
	return err
}

// confirmUpload sends the empty chunk that ends an upload. The daemon responds only when a majority of the replicas
// has copied the stream, which takes the longer the larger the stream is. So responseTimeout counts from the last
// change of the replicas' lag.
func confirmUpload(ctx context.Context, c *control.Client, stream, subject string) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	go func() {
		awaitStall(ctx, func() (uint64, error) {
			s, err := getStream(ctx, c, stream)
			if err != nil || s.Cluster == nil {
				return 0, err
			}
			_, lag := s.replicated()
			return lag, nil
		})
		cancel(errSilent)
	}()
	return explainAbandoned(sendUntilDone(ctx, c, &nats.Msg{Subject: subject}, nil))
}

// awaitStall returns when ctx ends, or when readLag has shown no change for responseTimeout.
func awaitStall(ctx context.Context, readLag func() (uint64, error)) {
	progress := newLagProgress()
	for !progress.stalledFor(responseTimeout) && await.Sleep(ctx, silenceBeforeCheck) {
		if lag, err := readLag(); err == nil {
			progress.observe(lag)
		}
	}
}

// lagProgress tells whether a stream's replicas are still catching up. Any change of their lag counts as progress.
type lagProgress struct {
	lag       uint64
	changedAt time.Time
}

func newLagProgress() *lagProgress { return &lagProgress{changedAt: time.Now()} }

func (p *lagProgress) observe(lag uint64) {
	if lag != p.lag {
		p.lag = lag
		p.changedAt = time.Now()
	}
}

func (p *lagProgress) stalledFor(limit time.Duration) bool { return time.Since(p.changedAt) >= limit }
