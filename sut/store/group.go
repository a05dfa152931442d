package store

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"time"

	"github.com/unibus/unibus/sut/internal/mark"
)

// RecoverGroup undoes what a crash has left of a group commit in a stopped stream. No client has seen that group.
// It cuts the last block off where sectors of the group are missing, and returns how many bytes that were. It also
// takes back the deliveries of messages that the stream lacks. Any other damage stays for [Stream.Audit].
func (s Stream) RecoverGroup() (cut int64, _ error) {
	synced, err := mark.ReadGrouping(s.Dir)
	if errors.Is(err, fs.ErrNotExist) || s.Err != nil {
		return 0, nil //nolint:nilerr // the audit reports damaged metadata
	}
	cut, err = s.undoGroup(synced)
	if err != nil {
		return 0, fmt.Errorf("recover the last group commit of %s: %w", s.Target(), err)
	}
	return cut, os.Remove(mark.GroupingFile(s.Dir))
}

func (s Stream) undoGroup(synced mark.Position) (cut int64, _ error) {
	end, err := s.readEnd()
	if err != nil {
		return 0, err
	}
	if cut, err = cutTornGroup(end, synced); err != nil {
		return 0, err
	}
	if cut > 0 {
		if end, err = s.readEnd(); err != nil {
			return 0, err
		}
	}
	return cut, s.rewindConsumers(end)
}

// cutTornGroup also drops the intact records behind the gap. They may evict a message for one that is missing.
func cutTornGroup(end *recovery, synced mark.Position) (cut int64, _ error) {
	if len(end.blocks) == 0 {
		return 0, nil
	}
	b := end.blocks[0]
	torn := slices.IndexFunc(b.damage, func(d Damage) bool {
		return d.inGroup && !mark.Position{Block: d.Block, Offset: d.Offset}.Before(synced)
	})
	if torn < 0 {
		return 0, nil
	}
	gap := b.damage[torn].Offset
	index, err := end.readIndex()
	if err != nil {
		return 0, err
	}
	indexed := func(r rec) bool { return index != nil && int64(r.off) > gap && r.seq <= index.last }
	if slices.ContainsFunc(b.recs, indexed) { // the index follows the sync
		return 0, nil
	}
	f, err := os.OpenFile(b.path, os.O_WRONLY, 0)
	if err != nil {
		return 0, err
	}
	return b.fileSize - gap, errors.Join(f.Truncate(gap), f.Sync(), f.Close())
}

// readEnd reads the blocks backwards, as far as the last one with a message.
func (s Stream) readEnd() (*recovery, error) {
	r := newRecovery(s, time.Now())
	files, err := r.files()
	for _, f := range slices.Backward(files) {
		if err != nil || r.newest() > 0 {
			break
		}
		err = r.readBlock(f)
	}
	return r, err
}

// rewindConsumers comes before the server, which would go back to the last pending message of such a consumer, and
// so forget all later acks.
func (s Stream) rewindConsumers(end *recovery) error {
	last := end.newest()
	for _, b := range end.blocks {
		last = max(last, b.maxTomb)
	}
	consumers, err := s.Consumers()
	for _, c := range consumers {
		if c.AckFloor <= last && last < c.Delivered {
			err = errors.Join(err, s.editConsumer(c.Name, func(state *consumerState) { state.rewind(last) }))
		}
	}
	return err
}
