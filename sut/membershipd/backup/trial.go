package backup

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	"github.com/dustin/go-humanize/english"
	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/sut/membershipd/control"
)

const (
	trialStart = 10 * time.Second // for a server without data
	// nodePayload is the largest message that a node restores, with the highest max_payload.
	nodePayload = 65 << 20
	// trialTime is more than any trial takes.
	trialTime = 30 * 24 * time.Hour
)

// Try restores every stream into a server that exists only for this. It does so in slices, so that
// its memory does not grow with the size of a stream.
func (b *File) Try(ctx context.Context, progress Progress) error {
	var short error
	for _, s := range b.Streams {
		if s.Messages < s.state.Messages && !s.counted && !s.config.removesMessages() {
			short = errors.Join(short, fmt.Errorf("stream %s: the copy has %d of its %s, and no limit of "+
				"the stream removes any", s.Name, s.Messages, english.Plural(int(s.state.Messages), "message", "")))
		}
	}
	return errors.Join(short, try(ctx, b.Streams, progress))
}

// trial is the server that streams are tried in.
type trial struct {
	account *server.Account
	client  *control.Client
	dir     string
}

// load creates a stream with raised limits from a snapshot. It calls the server directly: a restore by
// the API ends after a pause of five seconds, so a busy machine would fail a good backup.
func (t trial) load(s Stream, data io.Reader) error {
	var config server.StreamConfig
	lifted, err := s.raisedLimits().set(s.meta.Config)
	if err == nil {
		strict := json.NewDecoder(bytes.NewReader(lifted))
		strict.DisallowUnknownFields() // as the API does
		err = strict.Decode(&config)
	}
	if err != nil {
		return fmt.Errorf("read its settings: %w", err)
	}
	_, err = t.account.RestoreStreamV2(&config, data)
	return err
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
		JetStreamKey: rand.Text(), JetStreamCipher: server.AES, // the backup may be secret
		MaxPayload: nodePayload, MaxPending: 2 * nodePayload, NoLog: true, NoSigs: true})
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
	nc, err := nats.Connect("", nats.InProcessServer(srv), nats.Timeout(responseTimeout))
	if err != nil {
		return err
	}
	defer nc.Close()
	t := trial{account: srv.GlobalAccount(), client: control.New(nc), dir: dir}
	progress = beginPass(ctx, "trying", sizeOf(streams), progress)
	for _, s := range streams {
		if e := s.try(ctx, t, progress); e != nil {
			err = errors.Join(err, fmt.Errorf("stream %s: %w", s.Name, e))
		}
		if ctx.Err() != nil {
			return ctx.Err()
		}
	}
	return err
}

// try restores one stream slice by slice. No message may come or go by itself meanwhile, so that the
// counts are exact. The server cannot see the two limits that span slices, so try checks them.
func (s Stream) try(ctx context.Context, t trial, progress Progress) (err error) {
	if limit := s.config.MaxMsgs; limit > 0 && s.Messages > uint64(limit) {
		return fmt.Errorf("a restore would drop some of its %d messages: max_msgs is %d", s.Messages, limit)
	}
	s.meta.Config, err = fields{"num_replicas": 1, "placement": nil, "storage": "file",
		"max_age": 0, "max_bytes": -1, "retention": "limits", "allow_msg_schedules": false}.set(s.meta.Config)
	if err != nil {
		return fmt.Errorf("read its settings: %w", err)
	}
	subjects, err := newSubjectCounter(t.dir, s)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, subjects.close()) }()
	rest := &slicer{in: newEntryReader(progress.trackReads(s.Name, s.data)), subjects: subjects}
	for consumers := len(s.Consumers); !rest.ended; consumers = 0 {
		if err := errors.Join(s.trySlice(ctx, t, rest, consumers), removeLeftovers(t.dir)); err != nil {
			return err
		}
	}
	return subjects.check()
}

// removeLeftovers completes a deletion. nats-server renames the stream's folder, and removes it in the
// background. If that lasts until the next deletion, the rename fails unnoticed, and the messages come back.
func removeLeftovers(dir string) error {
	return os.RemoveAll(filepath.Join(dir, server.JetStreamStoreDir, server.DEFAULT_GLOBAL_ACCOUNT, "streams"))
}

// trySlice restores the next slice, counts what is there, and deletes it.
func (s Stream) trySlice(ctx context.Context, t trial, rest *slicer, consumers int) (err error) {
	var messages uint64
	err = piped(func(w io.Writer) (err error) {
		messages, err = rest.writeNext(w)
		return err
	}, func(data io.Reader) error { return t.load(s, data) })
	defer func() { // also a load that fails may leave a stream
		if e := deleteStream(ctx, t.client, s.Name); err == nil {
			err = e
		}
	}()
	if err != nil {
		return err
	}
	if err := s.resetLimits(ctx, t.client); err != nil {
		return err
	}
	info, err := streamInfo(ctx, t.client, s.Name)
	if err != nil {
		return err
	}
	if got := info.State; got.Msgs != messages || got.LastSeq != s.Last || got.Consumers < consumers {
		return fmt.Errorf("restored %s up to %d and %s, instead of %d up to %d and %d",
			english.Plural(int(got.Msgs), "message", ""),
			got.LastSeq, english.Plural(got.Consumers, "consumer", ""), messages, s.Last, consumers)
	}
	return nil
}

// addForTrial adds e. It makes consumers fit a single server, and keeps them and the messages from expiring.
func addForTrial(e entry, add func(entry) error) (err error) {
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
