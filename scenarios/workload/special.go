package workload

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/sut/base/await"
)

// The operations of this file reproduce bugs. Each has a client that exists for this call only.

// CreateStreams creates replicated streams for d, one at a time, and deletes each again. It records
// the creation.
func (e *Env) CreateStreams(ctx context.Context, name string, every, d time.Duration) error {
	return e.With(ctx, "creator", func(c *Client) error {
		for i, began := 0, time.Now(); time.Since(began) < d; i++ {
			op := history.Op{Kind: history.Make, Target: fmt.Sprintf("%s_%d", name, i),
				Value: fmt.Sprintf("R%d", e.defaultReplicas())}
			out := c.Do(ctx, &op, opTimeout, func(ctx context.Context) error {
				_, err := c.JS.CreateStream(ctx, e.emptyStream(op.Target))
				return err
			})
			if out == history.OK {
				c.delete(ctx, op.Target)
			}
			if !await.Sleep(ctx, every) {
				return context.Cause(ctx)
			}
		}
		return nil
	})
}

func (e *Env) emptyStream(name string) jetstream.StreamConfig {
	return jetstream.StreamConfig{Name: name, Subjects: []string{name}, Replicas: e.defaultReplicas()}
}

// delete deletes a stream. A stream that stays does no harm.
func (c *Client) delete(ctx context.Context, stream string) {
	ctx, cancel := context.WithTimeout(ctx, opTimeout)
	defer cancel()
	_ = c.JS.DeleteStream(ctx, stream)
}

// TryStream creates a replicated stream, waits until its replicas are current, and deletes it. It
// records nothing. If ctx ends first, the error says what is missing.
func (e *Env) TryStream(ctx context.Context, name string) error {
	return e.With(ctx, "creator", func(c *Client) error {
		defer c.delete(context.WithoutCancel(ctx), name)
		return c.ensureStream(ctx, e.emptyStream(name))
	})
}

// EditStream changes the description of a stream several times, then adds an empty stream. The meta
// group's log thus continues after the last change.
func (e *Env) EditStream(ctx context.Context, stream string, times int) error {
	return e.With(ctx, "editor", func(c *Client) error {
		s, err := c.JS.Stream(ctx, stream)
		if err != nil {
			return fmt.Errorf("edit %s: %w", stream, err)
		}
		cfg := s.CachedInfo().Config
		for i := range times {
			cfg.Description = fmt.Sprintf("edited %d times", i+1)
			if _, err := c.JS.UpdateStream(ctx, cfg); err != nil {
				return fmt.Errorf("edit %s: %w", stream, err)
			}
		}
		return c.ensureStream(ctx, e.emptyStream("AFTER_"+stream))
	})
}

// SetReplicas changes the number of replicas of a stream. It returns when they are all current.
func (e *Env) SetReplicas(ctx context.Context, stream string, n int) error {
	return e.With(ctx, "editor", func(c *Client) error {
		if err := c.setReplicas(ctx, stream, n); err != nil {
			return err
		}
		return c.ensureStream(ctx, jetstream.StreamConfig{Name: stream}) // it exists, so this only waits
	})
}

// setReplicas asks for another number of replicas. The cluster adds or removes them afterwards.
func (c *Client) setReplicas(ctx context.Context, stream string, n int) error {
	s, err := c.JS.Stream(ctx, stream)
	if err != nil {
		return fmt.Errorf("find %s: %w", stream, err)
	}
	cfg := s.CachedInfo().Config
	cfg.Replicas = n
	if _, err := c.JS.UpdateStream(ctx, cfg); err != nil {
		return fmt.Errorf("change %s to R%d: %w", stream, n, err)
	}
	return nil
}

// CreateBucket creates a key-value bucket as clients do. rollup allows publishers to roll it up,
// which nats.go needs to purge a key.
func (e *Env) CreateBucket(ctx context.Context, bucket string, replicas int, rollup bool) error {
	return e.With(ctx, "creator", func(c *Client) error {
		return c.ensureStream(ctx, jetstream.StreamConfig{
			Name: bucketStream(bucket), Subjects: []string{bucketSubject(bucket, ">")}, Replicas: replicas,
			MaxMsgsPerSubject: KVHistory, AllowRollup: rollup, DenyDelete: true, AllowDirect: true,
			Discard: jetstream.DiscardNew,
		})
	})
}

// ErrRefused means that the cluster refused a request.
var ErrRefused = errors.New("the cluster refused it")

// RollUp writes one key of a bucket with a header that deletes everything else. It is recorded as a
// write.
func (e *Env) RollUp(ctx context.Context, bucket, key string) error {
	return e.With(ctx, "roller", func(c *Client) error {
		op := history.Op{Kind: history.Put, Target: bucket, Key: key, Value: c.uniqueID(1)}
		m := &nats.Msg{Subject: bucketSubject(bucket, key), Data: []byte(op.Value),
			Header: nats.Header{jetstream.MsgRollup: []string{jetstream.MsgRollupAll}}}
		out := c.Do(ctx, &op, opTimeout, func(ctx context.Context) error {
			return c.store(ctx, &op, bucketStream(bucket), m)
		})
		if out != history.OK {
			return fmt.Errorf("roll %s up: %w: %s", bucket, ErrRefused, op.Err)
		}
		return nil
	})
}

// UpdateMissing updates keys that do not exist, with the revision of another key. Claims judge the
// answers.
func (e *Env) UpdateMissing(ctx context.Context, bucket string, keys int) error {
	return e.With(ctx, "updater", func(c *Client) error {
		for i := range keys {
			op := history.Op{Kind: history.Update, Target: bucket, Key: fmt.Sprintf("missing-%d", i), Value: c.uniqueID(i + 1),
				Prev: uint64(i + 1)}
			c.Do(ctx, &op, opTimeout, func(ctx context.Context) error { return c.kvOp(ctx, bucket, &op) })
		}
		return ctx.Err()
	})
}
