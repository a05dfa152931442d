package repair

import (
	"context"
	"errors"
	"io/fs"
	"maps"
	"os"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/base/durable"
	"github.com/unibus/unibus/sut/internal/mark"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/tick"
)

// This file records how far each stream with one replica has been synced. Such a stream has no Raft log and no other
// replica, so nothing else would show after a crash that the disk has lost its newest messages. The audit compares the
// blocks with the record ([store.Stream.CheckSyncedEnd]). The repair then reports the missing messages, and keeps their
// sequences from being used again.
//
// The record never gets ahead of the disk, because it names only messages that were synced before it was written. So a
// stream that is not synced after each write has no record. The record may lag by recordInterval, and after a power
// failure also by the kernel's writeback delay.

const recordInterval = time.Second

// An endRecord is the state of one stream's [mark.EndFile].
type endRecord struct {
	dir     string
	written mark.End // zero if the file claims nothing
}

// RecordSyncedEnds keeps the [mark.End] of each stream in the given accounts up to date, until ctx ends.
func (g *Guard) RecordSyncedEnds(ctx context.Context, accounts ...string) {
	records := map[seam.Machine]*endRecord{}
	for tick.Wait(ctx, recordInterval) {
		maps.DeleteFunc(records, func(m seam.Machine, _ *endRecord) bool { return m.Closed() })
		for _, name := range accounts {
			account, err := g.server.Load().LookupAccount(name)
			if err != nil {
				return // the server is stopping
			}
			for _, m := range seam.StreamReplicas(account) {
				if records[m] == nil {
					if m.Blocks() == nil { // memory storage, or not set up yet
						continue
					}
					dir := seam.AppenderOf(m.Store()).Dir()
					records[m] = &endRecord{dir: dir, written: mark.ReadEnd(dir)}
				}
				// After an error, the file has an older record or none. The disk probe reports a failing disk.
				if err := records[m].update(m); err != nil {
					g.log.Debug("cannot record how far a stream is synced", "dir", records[m].dir, "error", err)
				}
			}
		}
	}
}

func (r *endRecord) update(m seam.Machine) error {
	// A mirror needs no record: it copies its missing end from its origin again, with the same sequences.
	if config := m.Config(); config.Replicas > 1 || config.Mirror != nil || m.Group() != nil {
		return r.remove()
	}
	var state server.StreamState
	if m.Store().FastState(&state); state.LastSeq == r.written.Seq {
		return nil
	}
	end, ok := m.SyncedEnd()
	if !ok {
		return nil // the older record is still true
	}
	f, err := os.OpenFile(mark.EndFile(r.dir), os.O_WRONLY|os.O_CREATE, durable.FileMode)
	if err != nil {
		return err
	}
	// Check this after opening the file. If the stream was deleted, the directory may belong to a new stream by now.
	if !m.Closed() {
		if _, err = f.Write(end.Bytes()); err == nil {
			r.written = end
		}
	}
	return errors.Join(err, f.Close())
}

func (r *endRecord) remove() error {
	if r.written == (mark.End{}) {
		return nil
	}
	if err := os.Remove(mark.EndFile(r.dir)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	r.written = mark.End{}
	return nil
}
