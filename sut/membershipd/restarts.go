package membershipd

import (
	"context"
	"errors"
	"fmt"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/sut/membershipd/internal/edits"
	"github.com/unibus/unibus/sut/membershipd/internal/opening"
	"github.com/unibus/unibus/sut/membershipd/internal/replay"
	"github.com/unibus/unibus/sut/store"
)

// guardRecovery prepares the store, and gives the log of a new server its hooks for each stream that it opens.
func (d *Daemon) guardRecovery(ctx context.Context, srv *server.Server, log *serverLog) error {
	keys := d.cfg.Encryption.keys()
	logs, err := keys.RaftGroups(d.cfg.DataDir)
	if err != nil && !errors.Is(err, store.ErrNoStore) {
		return fmt.Errorf("list the Raft logs: %w", err)
	}
	d.keeper = replay.New(srv, logs, d.log)
	opened, err := opening.Prepare(keys, d.cfg.DataDir)
	log.recovers = func(account, stream string) { d.failOn(opened.Begin(account, stream)) }
	log.recovered = func(account, stream string) {
		d.failOn(d.keeper.Recovered(ctx, account, stream)) // limits come back when no removed message counts
		d.guard.Recovered(account, stream)
		d.failOn(opened.Finish(srv, account, stream))
	}
	return err
}

// orderEdits keeps edits of streams in order with their writes, until ctx ends.
func (d *Daemon) orderEdits(ctx context.Context, srv *server.Server, sys *nats.Conn) error {
	return edits.Run(ctx, edits.Config{Server: srv, System: sys, Log: d.log, Peers: d.peersUp,
		Checkpoint: d.keeper.Checkpoint})
}
