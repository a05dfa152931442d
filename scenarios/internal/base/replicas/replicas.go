// Package replicas converts what package store reads from the files of stopped nodes into records
// of a run.
package replicas

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/sut/store"
)

// Read returns one record for each stream below root. One that cannot be read has Err set; the
// returned error is about the whole store. The caller sets the times of the records.
func Read(ctx context.Context, root, nodeID string) ([]history.Replica, error) {
	return ReadAt(ctx, root, nodeID, time.Now())
}

// ReadAt is Read at a given time, see Stream.ReadAt. Nodes that are compared must be read with the
// same one.
func ReadAt(ctx context.Context, root, nodeID string, at time.Time) ([]history.Replica, error) {
	streams, err := store.Streams(root)
	if err != nil {
		return nil, fmt.Errorf("read store of %s: %w", nodeID, err)
	}
	out := make([]history.Replica, 0, len(streams))
	for _, s := range streams {
		c, err := s.ReadAt(ctx, at)
		if ctxErr := ctx.Err(); err != nil && ctxErr != nil && errors.Is(err, ctxErr) {
			return nil, fmt.Errorf("read store of %s: %w", nodeID, err)
		}
		out = append(out, Record(nodeID, s, c, err))
	}
	return out, nil
}

// Record makes the record of one replica, or of the failure to read it.
func Record(nodeID string, s store.Stream, c store.Copy, err error) history.Replica {
	r := history.Replica{Node: nodeID, Target: s.Target(), Source: history.SourceBlocks, Replicas: s.Config.Replicas}
	if err != nil {
		r.Err = err.Error()
		return r
	}
	r.First, r.Last, r.Msgs, r.Bytes = c.First, c.Last, c.Msgs, c.Bytes
	r.Deleted, r.Digest, r.Damaged = c.Deleted, c.Digest, c.Corrupt()
	if i := slices.IndexFunc(c.Damaged, func(d store.Damage) bool { return !d.Crash }); i >= 0 {
		r.Damage = fmt.Sprintf("block %d: %s", c.Damaged[i].Block, c.Damaged[i].Why)
	}
	for _, d := range c.Damaged {
		if d.Kind == store.EmptyBlock && !d.Crash {
			r.EmptyBlocks++
		}
		if (d.Kind == store.Checksum || d.Kind == store.Unreadable) && !d.Crash {
			r.BadRecords++
		}
	}
	return r
}
