package backup

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/sut/membershipd/control"
)

const (
	trialStart = 10 * time.Second // for a server without data
	// nodePayload is the largest message that a node restores: firewall.ServerPayload.
	nodePayload = 8 << 20
	// trialTime is more than any trial takes.
	trialTime = 30 * 24 * time.Hour
)

// Try restores every stream into a server that exists only for this. It needs as much free space in
// the folder for temporary files as the largest stream has.
func (b *File) Try(ctx context.Context, progress Progress) error {
	var short error
	for _, s := range b.Streams {
		if s.Messages < s.state.Messages && !s.counted && !s.config.removesMessages() {
			short = errors.Join(short, fmt.Errorf("stream %s: the copy has %d of its %d messages, and no limit of "+
				"the stream removes any", s.Name, s.Messages, s.state.Messages))
		}
	}
	return errors.Join(short, try(ctx, b.Streams, progress))
}

// try names every stream that does not load.
func try(ctx context.Context, streams []Stream, progress Progress) (err error) {
	dir, err := os.MkdirTemp("", "membershipd-verify-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	srv, err := server.NewServer(&server.Options{ServerName: "verify", DontListen: true, JetStream: true, StoreDir: dir,
		JetStreamMaxStore: 1 << 60, JetStreamLimits: server.JSLimitOpts{DefaultMaxConsumers: -1},
		MaxPayload: nodePayload, NoLog: true, NoSigs: true})
	if err != nil {
		return err
	}
	srv.Start()
	defer func() {
		srv.Shutdown()
		srv.WaitForShutdown()
	}()
	if !srv.ReadyForConnections(trialStart) || !srv.JetStreamEnabled() {
		return errors.New("the server for the trial does not start")
	}
	nc, err := nats.Connect("", nats.InProcessServer(srv))
	if err != nil {
		return err
	}
	defer nc.Close()
	c := control.New(nc)
	for _, s := range streams {
		if e := s.try(ctx, c, progress); e != nil {
			err = errors.Join(err, fmt.Errorf("stream %s: %w", s.Name, e))
		}
		if ctx.Err() != nil {
			return ctx.Err()
		}
	}
	return err
}

// try restores one stream, counts what is there, and deletes it. No message may come or go by itself
// meanwhile, so that the count is exact.
func (s Stream) try(ctx context.Context, c *control.Client, progress Progress) (err error) {
	s.meta.Config, err = fields{"num_replicas": 1, "placement": nil, "storage": "file",
		"max_age": 0, "max_bytes": -1, "retention": "limits", "allow_msg_schedules": false}.set(s.meta.Config)
	if err != nil {
		return fmt.Errorf("read its settings: %w", err)
	}
	err = piped(edited(s.write, forTrial), func(data io.Reader) error {
		return s.restore(ctx, c, data, func(n int64) { progress(s.Name, n) })
	})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, deleteStream(ctx, c, s.Name)) }()
	if err := s.lower(ctx, c); err != nil {
		return err
	}
	info, err := streamInfo(ctx, c, s.Name)
	if err != nil {
		return err
	}
	if got := info.State; got.Msgs != s.Messages || got.LastSeq != s.Last || got.Consumers < len(s.Consumers) {
		return fmt.Errorf("restored %d messages up to %d and %d consumers, instead of %s", got.Msgs, got.LastSeq,
			got.Consumers, s)
	}
	return nil
}

// forTrial makes consumers fit a single server, and keeps them and the messages from expiring.
func forTrial(e entry, add func(entry) error) (err error) {
	switch {
	case e.isConsumer():
		var c savedConsumer
		if err := json.Unmarshal(e.content, &c); err != nil {
			return err
		}
		if c.Config, err = (fields{"num_replicas": 0, "inactive_threshold": 0}).set(c.Config); err != nil {
			return err
		}
		if e.content, err = json.Marshal(c); err != nil {
			return err
		}
	case e.ttl() > 0:
		e.Timestamp = time.Now().Add(trialTime).UnixNano()
	}
	return add(e)
}
