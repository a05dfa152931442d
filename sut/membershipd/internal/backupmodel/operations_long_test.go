//go:build long

package backupmodel

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/base/await"
)

// This file has the operations: what an operator does in a round, and what must hold afterwards.

type operation struct {
	name string
	run  func(*round)
}

var operations = []operation{
	{"backup", (*round).backup},
	{"restore", (*round).restore},
	{"replace", (*round).replace},
	{"move-in", (*round).moveIn},
	{"move-out", (*round).moveOut},
}

func isAck(r request) bool     { return r.action == ack }
func isRemoval(r request) bool { return r.action != write }

func (r *round) backupFile() string { return filepath.Join(r.dir, "backup.tar") }

func (r *round) backupArgs() []string {
	return append([]string{"backup", r.backupFile()}, r.eachStream("--stream")...)
}

// eachStream repeats a flag with the name of each stream.
func (r *round) eachStream(flag string) (args []string) {
	for _, s := range r.streams {
		args = append(args, flag, s.name)
	}
	return args
}

// backup checks that each item in a backup has a value that it had while the command ran.
func (r *round) backup() {
	r.createStreams(r.dev.cluster)
	r.startClients()
	res := r.runWithFault(r.backupArgs()...)
	r.wantServing(r.dev.cluster)
	must(r.t, res.err)
	r.stopClients()
	saved := readBackup(r.t, r.backupFile())
	for _, s := range r.streams {
		// A work queue removes a message some time after it has confirmed the ack.
		r.report(s, "in the backup", s.check(s.history().unsure(isAck), res.period, saved[s.name]))
		r.wantStream(r.dev.cluster, s, s.history())
	}
}

// restore deletes the streams, and restores them while the clients keep trying to use them.
func (r *round) restore() {
	r.createStreams(r.dev.cluster)
	r.startClients()
	backup := r.run(noFault, r.backupArgs()...)
	must(r.t, backup.err)
	r.stopClients()
	for _, s := range r.streams {
		retry(r.t, "delete "+s.name, func(ctx context.Context) error {
			if err := s.js.DeleteStream(ctx, s.name); !errors.Is(err, jetstream.ErrStreamNotFound) {
				return err
			}
			return nil
		})
	}
	deleted := now()
	r.startClients("declare") // a restore rightly refuses to overwrite a stream that a client has created
	res := r.runWithFault(append([]string{"restore", r.backupFile()}, r.eachStream("--stream")...)...)
	must(r.t, res.err)
	r.wantServing(r.dev.cluster)
	r.stopClients()
	saved := readBackup(r.t, r.backupFile())
	for _, s := range r.streams {
		h := s.history().restoredFrom(s.writesIn(saved[s.name]), backup.to, changeover{deleted, deleted})
		r.wantStream(r.dev.cluster, s, h)
	}
}

// replace restores a backup over streams that are in use.
func (r *round) replace() {
	r.createStreams(r.dev.cluster)
	r.setMarker(savedMarker)
	r.startClients()
	backup := r.run(noFault, r.backupArgs()...)
	must(r.t, backup.err)
	r.setMarker(oldMarker)
	var watchers []func() changeover
	for _, s := range r.streams {
		watchers = append(watchers, s.watchChangeover(r.t.Context()))
	}
	res := r.runWithFault(slices.Concat([]string{"restore", r.backupFile()}, r.eachStream("--stream"),
		r.eachStream("--replace"))...)
	if res.err != nil {
		r.t.Error(res.err)
	}
	r.wantServing(r.dev.cluster)
	if res.err != nil {
		return
	}
	r.stopClients()

	saved := readBackup(r.t, r.backupFile())
	files, err := filepath.Glob(filepath.Join(r.dir, "replaced-*.tar")) // a rerun may add a file
	must(r.t, err)
	replaced := map[string][][]message{}
	for _, file := range files {
		for name, messages := range readBackup(r.t, file) {
			replaced[name] = append(replaced[name], messages)
		}
	}
	for i, s := range r.streams {
		c := watchers[i]()
		c.firstRestored = min(c.firstRestored, res.to) // the command has said so, even if no poll was answered
		if len(replaced[s.name]) == 0 {
			r.t.Errorf("%v is in no replaced-TIME.tar", s)
			continue
		}
		live := r.wantStream(r.dev.cluster, s, s.history().restoredFrom(s.writesIn(saved[s.name]), backup.to, c))
		writes := s.history().unsure(isRemoval)
		r.report(s, "in replaced-TIME.tar", s.check(writes, period{c.lastOld, c.firstRestored}, replaced[s.name]...))
		// Neither check requires the writes that were confirmed during the changeover. They must be in either place.
		r.report(s, "in the stream and replaced-TIME.tar", s.check(writes, present(), append(replaced[s.name], live)...))
	}
}

// Markers are idle consumers that tell a restored stream from the stream that it replaces.
const (
	savedMarker = "saved" // only in the backup
	oldMarker   = "old"   // only in the stream that is replaced
)

// setMarker gives each stream one marker, and removes the other.
func (r *round) setMarker(marker string) {
	for _, s := range r.streams {
		retry(r.t, "mark "+s.name, func(ctx context.Context) error {
			if marker == oldMarker {
				err := s.js.DeleteConsumer(ctx, s.name, savedMarker)
				if err != nil && !errors.Is(err, jetstream.ErrConsumerNotFound) {
					return err
				}
			}
			_, err := s.js.CreateOrUpdateConsumer(ctx, s.name, jetstream.ConsumerConfig{Durable: marker, FilterSubject: marker})
			return err
		})
	}
}

// watchChangeover polls the markers of a stream that has the oldMarker, until stop is called.
func (s *stream) watchChangeover(ctx context.Context) (stop func() changeover) {
	c := changeover{lastOld: now(), firstRestored: never}
	poll := func() {
		ctx, cancel := context.WithTimeout(ctx, requestTimeout)
		defer cancel()
		asked := now()
		switch names, err := callAPI(ctx, s.js, "CONSUMER.NAMES."+s.name, ""); {
		case slices.Contains(names.Consumers, oldMarker):
			c = changeover{lastOld: asked, firstRestored: never}
		case slices.Contains(names.Consumers, savedMarker):
			c.firstRestored = min(c.firstRestored, now())
		case outcomeOf(err) != unknown: // perhaps an earlier upload was deleted again
			c.firstRestored = never
		}
	}
	watching, cancel := context.WithCancel(ctx)
	var done sync.WaitGroup
	done.Go(func() {
		for await.Sleep(watching, 20*time.Millisecond) {
			poll()
		}
	})
	return func() changeover {
		cancel()
		done.Wait()
		return c
	}
}

func (r *round) moveIn()  { r.move("in", r.plain, r.dev.cluster) }
func (r *round) moveOut() { r.move("out", r.dev.cluster, r.plain) }

// move moves the streams while the clients keep using the source.
func (r *round) move(direction string, source, target cluster) {
	r.createStreams(source)
	r.startClients()
	args := append([]string{"move", direction, "--nats-server", r.plain.urls}, r.eachStream("--stream")...)
	lastUnmoved := r.watchTarget(target)
	res := r.runWithFault(args...)
	// Plain nats-server cannot be made to refuse deletions and purges, so the move may give up because of them, or
	// report that they went on after it had opened the target. Overwriting or deleting an object purges its chunks.
	if res.err != nil && source.isPlain() && r.isOpenAt(target) {
		r.t.Log(res.err)
		res.err = nil
	} else if res.err != nil && source.isPlain() {
		r.t.Log(res.err)
		r.wantServing(source)
		r.wantNoLeftovers(target)
		r.stopClients()
		r.startClients("delete", "purge", "put-object", "delete-object")
		res = r.run(noFault, args...)
	}
	switchover := lastUnmoved()
	if res.err != nil {
		r.t.Error(res.err)
		r.wantServing(source)
		return
	}
	r.stopClients()
	for _, s := range r.streams {
		// A move may miss an ack, which only causes a redelivery. Plain nats-server keeps confirming removals after the
		// switchover, when its clients should be using the target.
		tooLate := func(q request) bool { return source.isPlain() && isRemoval(q) && q.end > switchover }
		h := s.history().unsure(func(q request) bool { return isAck(q) || tooLate(q) })
		r.wantDeliveries(target, s, r.wantStream(target, s, h))
	}
	r.wantClosed()
	r.wantNoLeftovers(source)
	r.wantServing(target)
}

// isOpenAt reports whether the round's first stream accepts publishes on c.
func (r *round) isOpenAt(c cluster) bool {
	ctx, cancel := context.WithTimeout(r.t.Context(), requestTimeout)
	defer cancel()
	return r.streams[0].probe(ctx, r.admin(c)) == nil
}

// watchTarget polls the target of a move until stop is called, which returns the last time at which the target was
// seen without an open stream of this round. A command that a fault stops may never get to its check after the opening,
// so with a fault stop returns the last time at which the target had none of the streams.
func (r *round) watchTarget(target cluster) (stop func() instant) {
	last := now()
	poll := func() {
		ctx, cancel := context.WithTimeout(r.t.Context(), requestTimeout)
		defer cancel()
		asked := now()
		for _, s := range r.streams {
			query := fmt.Sprintf(`{"subject": %q}`, s.config.Subjects[0])
			if r.fault != noFault {
				query = ""
			}
			list, err := callAPI(ctx, r.admin(target), "STREAM.NAMES", query)
			if err != nil || slices.Contains(list.Streams, s.name) {
				return
			}
		}
		last = asked
	}
	watching, cancel := context.WithCancel(r.t.Context())
	var done sync.WaitGroup
	done.Go(func() {
		for await.Sleep(watching, 50*time.Millisecond) {
			poll()
		}
	})
	return func() instant {
		cancel()
		done.Wait()
		return last
	}
}
