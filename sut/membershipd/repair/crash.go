package repair

import (
	"errors"
	"fmt"
	"slices"

	"github.com/unibus/unibus/sut/store"
)

// syncEnds makes the last writes of a killed server durable. It may have died between a write and its
// sync. The next one reads that record from the page cache, and acknowledges it without a sync.
func (g *Guard) syncEnds() error {
	logs, err := store.RaftGroups(g.cfg.DataDir)
	if errors.Is(err, store.ErrNoStore) {
		return nil
	}
	streams, errStreams := store.Streams(g.cfg.DataDir)
	for _, s := range slices.Concat(logs, streams) {
		if err := s.SyncEnd(); err != nil { // the audit and the server report a failing disk
			g.log.Warn("cannot sync the last block", "dir", s.Dir, "error", err)
		}
	}
	if err := errors.Join(err, errStreams); err != nil {
		return fmt.Errorf("list the store: %w", err)
	}
	return nil
}

// resetTornConsumers removes the states that a power failure has torn in a stream with persist_mode
// async. The server does not sync them there, and cannot start a consumer with such a state.
func (g *Guard) resetTornConsumers(s store.Stream) error {
	if s.Config.PersistMode != "async" && !errors.Is(s.Err, store.ErrMeta) { // its metadata can be torn too
		return nil
	}
	consumers, err := s.Consumers()
	for _, c := range consumers {
		if errors.Is(c.Err, store.ErrConsumer) {
			g.log.Error("a consumer has lost its state, and begins again by its deliver policy", "stream", s.Target(),
				"consumer", c.Name, "error", c.Err)
			err = errors.Join(err, s.ResetConsumer(c.Name))
		}
	}
	return err
}
