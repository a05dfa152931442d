package backup

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/dustin/go-humanize/english"
	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/membershipd/control"
	"github.com/unibus/unibus/sut/membershipd/internal/fence"
)

const (
	// electionTime is how long a backup waits for leaders, for all streams together.
	electionTime = 30 * time.Second
	// attemptTimeout is how long a leader may take to describe its stream or consumer.
	attemptTimeout = 5 * time.Second
	// maxRequests is how many streams or consumers are asked at once, so that timeouts overlap.
	maxRequests = 64
)

// saving writes the content of a cluster.
type saving struct {
	*writer
	c        *control.Client
	from     clusterClient // c, for snapshots
	request  Request
	progress Progress
	saved    checked
}

// run saves what it can, and lists the rest in the manifest.
func (s saving) run(ctx context.Context) error {
	names := s.request.Streams
	if s.request.AllStreams {
		var err error
		if names, err = StreamNames(ctx, s.c); err != nil {
			return fmt.Errorf("list the streams: %w", err)
		}
		names = slices.DeleteFunc(names, isOwnStream)
	}
	if err := s.streams(ctx, names); err != nil {
		return err
	}
	if err := s.access(ctx); err != nil {
		return err
	}
	if len(s.manifest.SHA256) == 0 {
		return fmt.Errorf("nothing can be saved: %s", join(s.manifest.Missing))
	}
	if len(s.manifest.Missing) > 0 {
		s.manifest.Format = incompleteFormat
	}
	return errors.Join(s.addJSON(manifestPart, s.manifest), s.close())
}

// streams saves the streams in rounds. Those that fail wait for the next round, so that they delay
// only the streams that must follow them (save_order.go). The last round also takes streams without the consumers
// that do not answer.
func (s saving) streams(ctx context.Context, names []string) error {
	failed, err := s.round(ctx, names, false)
	for start, last := time.Now(), false; err == nil && len(failed) > 0 && !last; {
		if !await.Sleep(ctx, time.Second) {
			return ctx.Err()
		}
		last, names = time.Since(start) >= s.request.Wait, nil
		for _, m := range failed {
			names = append(names, m.Stream)
		}
		failed, err = s.round(ctx, names, last)
	}
	s.manifest.Missing = append(s.manifest.Missing, failed...)
	return err
}

// round tries each stream once, and returns those that deserve another attempt.
func (s saving) round(ctx context.Context, names []string, last bool) (failed []Missing, _ error) {
	var mu sync.Mutex
	var total int64
	configs, lookErrs := map[string]jetstream.StreamConfig{}, map[string]error{}
	askAll(ctx, names, func(ctx context.Context, name string) error {
		info, err := s.look(ctx, name)
		mu.Lock()
		defer mu.Unlock()
		total += int64(info.State.Bytes)
		configs[name], lookErrs[name] = info.Config, err
		return nil
	})
	var knownConsumers map[string][]string
	if !last {
		knownConsumers = s.listConsumers(ctx, names)
	}
	pass := beginPass(ctx, "saving", total, nil)
	before := savedAfter(configs)
	for _, name := range inOrder(names, before) {
		err := lookErrs[name]
		precedes := func(m Missing) bool { return slices.Contains(before[name], m.Stream) }
		if err == nil && !last && slices.ContainsFunc(failed, precedes) {
			err = errOutOfTurn
		}
		if err == nil {
			undo, e := s.mark(name)
			if e != nil {
				return nil, e
			}
			if err = s.stream(ctx, name, last, knownConsumers[name], pass); err != nil {
				err = errors.Join(err, undo())
			}
		}
		_, ofDisk := errors.AsType[*fs.PathError](err)
		switch {
		case ctx.Err() != nil:
			return nil, ctx.Err()
		case err == nil:
		case ofDisk || denied(err):
			return nil, fmt.Errorf("stream %s: %w", name, err)
		case notFound(err) && s.gone(ctx, name):
			if !s.request.AllStreams { // otherwise it was deleted since it was listed
				return nil, fmt.Errorf("stream %s: %w", name, err)
			}
		default:
			failed = append(failed, Missing{Stream: name, Reason: reason(err)})
		}
	}
	return failed, nil
}

// askAll asks about several names at once, each with attemptTimeout. It returns the errors in their order.
func askAll(ctx context.Context, names []string, ask func(ctx context.Context, name string) error) []error {
	errs := make([]error, len(names))
	var wg sync.WaitGroup
	turn := make(chan struct{}, maxRequests)
	for i, name := range names {
		turn <- struct{}{}
		wg.Go(func() {
			defer func() { <-turn }()
			ctx, cancel := context.WithTimeout(ctx, attemptTimeout)
			defer cancel()
			if errs[i] = ask(ctx, name); errors.Is(errs[i], context.DeadlineExceeded) {
				errs[i] = errNoLeader
			}
		})
	}
	wg.Wait()
	return errs
}

var (
	errNoLeader  = errors.New("no leader answers for it")
	errOutOfTurn = errors.New("a related stream must be saved first")
)

// look describes a stream that has a leader. Without one, a request for a snapshot gets no
// answer.
func (s saving) look(ctx context.Context, name string) (jetstream.StreamInfo, error) {
	ctx, cancel := context.WithTimeout(ctx, attemptTimeout)
	defer cancel()
	info, err := streamInfo(ctx, s.c, name)
	if errors.Is(err, context.DeadlineExceeded) || err == nil && !hasLeader(info.Cluster) {
		return jetstream.StreamInfo{}, errNoLeader
	}
	return info, err
}

// gone reports whether the cluster has no such stream. A node without its copy also says so.
func (s saving) gone(ctx context.Context, name string) bool {
	names, err := StreamNames(ctx, s.c)
	return err == nil && !slices.Contains(names, name)
}

// stream saves one stream, and reads it again. nats-server gives up a snapshot at the first consumer
// that does not answer. With ownConsumers, the consumers are therefore asked from here.
func (s saving) stream(ctx context.Context, name string, ownConsumers bool, knownConsumers []string,
	pass Progress) error {
	info, err := s.look(ctx, name) // the streams before it may have taken long
	if err != nil {
		return err
	}
	facts := fetchExtras(ctx, s.c, name)
	var consumers []entry
	var missing []Missing
	if ownConsumers {
		consumers, missing = askConsumers(ctx, s.c, name)
	}
	snap, err := openSnapshot(ctx, s.from, snapshotRequest{stream: name, size: int64(info.State.Bytes),
		leader: info.Cluster, window: backupWindow, consumers: !ownConsumers, timeout: responseTimeout})
	if err != nil {
		return err
	}
	defer snap.close()
	maps.Copy(facts.Positions, snap.positions) // those of the snapshot are exact
	if err := facts.Positions.checkLagging(ctx, s.c, name); err != nil {
		return err
	}
	// A restore may be replacing the stream, and its fence does not belong into the backup.
	if snap.meta.Config, err = withRestoreFence(snap.meta.Config, fence.Stamp{}); err != nil {
		return err
	}
	content := func(out io.Writer) error { return snap.copy(ctx, out, func(n int64) { s.progress.report(name, n) }) }
	if ownConsumers {
		content = withConsumers(content, consumers)
	}
	if err := s.addJSON(streamsDir+name+metaPart, savedMeta{snap.meta, facts}); err != nil {
		return err
	}
	part, copied := streamsDir+name+dataPart, Stream{Name: name, meta: snap.meta}
	check := func(r io.Reader) error { return copied.check(ctx, r, pass) }
	if err := s.addFrom(part, readBack(s.f, content, check)); err != nil {
		return err
	}
	if err := checkNothingSkipped(copied); err != nil {
		return err
	}
	if err := s.checkConsumers(ctx, copied, knownConsumers); err != nil {
		return err
	}
	s.saved.streams[part], s.saved.digests[part] = copied, s.manifest.SHA256[part]
	s.manifest.Messages[name] = copied.Messages
	s.manifest.Missing = append(s.manifest.Missing, missing...)
	return nil
}

// checkNothingSkipped fails if the copy of a bucket or a similar stream lacks some of the messages that it should have.
// membershipd sends a stream as it was at one instant. A node of an earlier release skips each message that is replaced
// before the snapshot gets there, and does not send its replacement either, so the key would be lost.
func checkNothingSkipped(copied Stream) error {
	replacesMessages := copied.config.MaxMsgsPer > 0 || copied.config.AllowRollup
	if replacesMessages && copied.Messages < copied.state.Messages {
		return fmt.Errorf("its leader has skipped %s replaced during the copy: upgrade that node",
			english.Plural(int(copied.state.Messages-copied.Messages), "message that was", "messages that were"))
	}
	return nil
}

// listConsumers returns their names by stream. Without a meta leader it has none, and the snapshots know best.
func (s saving) listConsumers(ctx context.Context, streams []string) map[string][]string {
	var mu sync.Mutex
	knownConsumers := map[string][]string{}
	askAll(ctx, streams, func(ctx context.Context, stream string) error {
		names, err := consumerNames(ctx, s.c, stream)
		mu.Lock()
		defer mu.Unlock()
		knownConsumers[stream] = names
		return err
	})
	return knownConsumers
}

// checkConsumers fails if a copy lacks a durable consumer that was listed before it, and still exists. A snapshot
// has only the consumers of which the stream's leader has heard, and that node may lag behind the meta leader.
func (s saving) checkConsumers(ctx context.Context, copied Stream, knownConsumers []string) error {
	saved := slices.Sorted(slices.Values(copied.Consumers))
	others := slices.DeleteFunc(knownConsumers, func(name string) bool {
		_, found := slices.BinarySearch(saved, name)
		return found
	})
	return errors.Join(askAll(ctx, others, func(ctx context.Context, name string) error {
		var info jetstream.ConsumerInfo
		err := call(ctx, s.c, "CONSUMER.INFO."+copied.Name+"."+name, nil, &info)
		switch {
		case errors.Is(err, jetstream.ErrConsumerNotFound), denied(err): // a backup does not need that right
			return nil
		case info.Config.Durable != "":
			return fmt.Errorf("its snapshot lacks the consumer %s", name)
		}
		return err
	})...)
}

// savedMeta is the first part of a stream in a backup.
type savedMeta struct {
	meta
	Extras snapshotExtras `json:"membershipd,omitzero"`
}

// snapshotExtras holds what a snapshot lacks. Any field may be unknown, and older releases saved none.
type snapshotExtras struct {
	Redelivered map[string]int  `json:"num_redelivered,omitempty"` // by consumer
	Positions   sourcePositions `json:"sourced,omitempty"`
}

// fetchExtras must precede the snapshot, so that no source is ahead of the messages.
func fetchExtras(ctx context.Context, c *control.Client, stream string) snapshotExtras {
	f := snapshotExtras{Redelivered: map[string]int{}, Positions: currentPositions(ctx, c, stream, mayBeBusy)}
	if s, err := getStream(ctx, c, stream); err != nil || s.config.Retention == "limits" {
		return f
	}
	var mu sync.Mutex
	names, _ := consumerNames(ctx, c, stream) // the snapshot reports consumers that do not answer
	askAll(ctx, names, func(ctx context.Context, name string) error {
		var r consumerInfo
		err := call(ctx, c, "CONSUMER.INFO."+stream+"."+name, nil, &r)
		if err == nil {
			mu.Lock()
			defer mu.Unlock()
			f.Redelivered[name] = r.NumRedelivered
		}
		return err
	})
	return f
}

// withConsumers adds consumers to a snapshot that has none.
func withConsumers(snapshot func(io.Writer) error, consumers []entry) func(io.Writer) error {
	return edited(snapshot, func(e entry, add func(entry) error) (err error) {
		if !e.isState() {
			return add(e)
		}
		if e.content, err = (fields{"consumer_count": len(consumers)}).set(e.content); err != nil {
			return err
		}
		for _, e := range append([]entry{e}, consumers...) {
			if err := add(e); err != nil {
				return err
			}
		}
		return nil
	})
}

// askConsumers returns the consumers of a stream as entries of a snapshot, and those that do not
// answer. It must precede the snapshot, so that no consumer is ahead of the messages.
func askConsumers(ctx context.Context, c *control.Client, stream string) (saved []entry, missing []Missing) {
	names, err := consumerNames(ctx, c, stream)
	if err != nil {
		return nil, []Missing{{Stream: stream, Consumer: everyConsumer, Reason: reason(err)}}
	}
	var mu sync.Mutex
	errs := askAll(ctx, names, func(ctx context.Context, name string) error {
		e, err := askConsumer(ctx, c, stream, name)
		if err == nil {
			mu.Lock()
			defer mu.Unlock()
			saved = append(saved, e)
		}
		return err
	})
	if errors.Join(errs...) != nil {
		if now, err := consumerNames(ctx, c, stream); err == nil {
			for i, name := range names {
				if !slices.Contains(now, name) { // deleted meanwhile
					errs[i] = nil
				}
			}
		}
	}
	for i, err := range errs {
		if err != nil {
			missing = append(missing, Missing{Stream: stream, Consumer: names[i], Reason: reason(err)})
		}
	}
	slices.SortFunc(saved, func(a, b entry) int { return strings.Compare(a.Name, b.Name) })
	return saved, missing
}

func askConsumer(ctx context.Context, c *control.Client, stream, name string) (entry, error) {
	var info struct {
		Config json.RawMessage `json:"config"`
		consumerPosition
		Unacknowledged int `json:"num_ack_pending"`
		Cluster        *struct {
			Leader string `json:"leader"`
		} `json:"cluster"`
	}
	if err := call(ctx, c, "CONSUMER.INFO."+stream+"."+name, nil, &info); err != nil {
		return entry{}, err
	}
	if info.Cluster != nil && info.Cluster.Leader == "" {
		return entry{}, errNoLeader
	}
	if info.Unacknowledged > 0 { // the answer does not say which ones, so all are delivered again
		info.Delivered = info.AckFloor
	}
	config, err1 := fields{"name": name}.set(info.Config)
	position, err2 := json.Marshal(info.consumerPosition)
	content, err3 := json.Marshal(savedConsumer{config, position})
	e := entry{content: content}
	e.Name, e.Timestamp = consumerEntry+name, time.Now().UnixNano()
	return e, errors.Join(err1, err2, err3)
}

// consumerPosition has the same form in a consumer's description and in its saved state.
type consumerPosition struct {
	Delivered server.SequencePair `json:"delivered"`
	AckFloor  server.SequencePair `json:"ack_floor"`
}

// access saves users, roles, rooms, members and settings.
func (s saving) access(ctx context.Context) error {
	var access control.File
	var settings []control.Setting
	err := retryFor(ctx, s.request.Wait, func() (err error) {
		if access, err = s.c.Export(ctx); err == nil {
			settings, err = s.c.List(ctx)
		}
		return err
	})
	if ctx.Err() != nil || denied(err) {
		return cmp.Or(err, ctx.Err())
	}
	if err != nil {
		s.manifest.Missing = append(s.manifest.Missing, Missing{Reason: reason(err)})
		return nil
	}
	text, err := access.YAML()
	if err != nil {
		return err
	}
	settings = slices.DeleteFunc(settings, func(s control.Setting) bool {
		return strings.HasPrefix(s.Name, control.ReservedPrefix)
	})
	return errors.Join(s.add(accessPart, text), s.addJSON(settingsPart, settings))
}
