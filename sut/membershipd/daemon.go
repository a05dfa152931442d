// Package membershipd is the unibus daemon: an embedded nats-server with JetStream, and a control
// plane for users, roles, rooms and settings.
//
// This package holds a node's configuration and life cycle, and wires the subpackages together. A node stops in one
// of four ways:
//
//	ctx ends:                            stop the API, move clients away (lame duck), return nil
//	disk or JetStream lost, clock wrong: return an error; the service manager restarts the daemon
//	damage found:                        stop the server and restart in process, or return repair.ErrDamaged
//	disk almost full:                    stop the server and restart when there is room, or return ErrDiskFull
//
// A node without a quorum stays up, reports why it is not ready, and keeps trying. Only the very
// first start needs all nodes, unless [Config.NewCluster] is set.
//
// To read the code, begin with the list of steps in startup.go. The files form layers, and none uses a layer above
// its own:
//
//	daemon, recovery                   the entry points
//	startup, shutdown, node            the order of the steps, and the wiring of the parts
//	facts, status, http                health and status reporting
//	membership, storage, accessplane   the node's "parts", each with its own state and tasks
//	running, monitors, nodehealth      state that the parts share
//	config, options, datadir, secrets  the configuration, and the files next to the store
package membershipd

import (
	"context"
	"errors"
	"fmt"
	"log/slog"

	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
)

// Daemon is one node.
type Daemon struct {
	cfg         Config
	log         *slog.Logger
	reloads     chan struct{}   // see Reload
	workarounds *workaround.Set // its counters outlast a restart in this process
	node        *node           // each restart in this process has a new one; only Run uses it
}

// New checks the settings. It starts and writes nothing.
func New(cfg Config) (*Daemon, error) {
	if err := cfg.Check(); err != nil {
		return nil, err
	}
	_ = cfg.translateOnDamage() // Check has tried it
	d := &Daemon{cfg: cfg, log: cfg.logger().With("node", cfg.Name), reloads: make(chan struct{}, 1)}
	d.workarounds, _ = cfg.workarounds() // this too
	d.node = newNode(cfg, d.log, d.reloads)
	return d, nil
}

// Run runs the node. It returns nil if ctx ended it, and an error otherwise.
//
// When the scrub finds damage, Run stops the embedded server, repairs the store and starts a new server.
// A server that has met the damage itself cannot be stopped. Run then returns [repair.ErrDamaged], and
// the data directory stays locked: end the process at once.
func (d *Daemon) Run(ctx context.Context) error {
	ctx = workaround.NewContext(ctx, d.workarounds)
	storeFree, err := d.node.run(ctx)
	for storeFree && d.restartsAfter(err) {
		if ctx.Err() != nil {
			return nil //nolint:nilerr // the next start repairs
		}
		d.log.Warn("this node restarts", "why", err)
		before := d.node.store
		d.node = newNode(d.cfg, d.log, d.reloads)
		d.node.store.volume, d.node.store.absence = before.volume, before.absence
		storeFree, err = d.node.run(ctx)
	}
	if ended := ctx.Err(); ended != nil && errors.Is(err, ended) {
		d.log.Info("this node was stopped while it started", "interrupted", err)
		return nil
	}
	return err
}

func (d *Daemon) restartsAfter(err error) bool {
	repairs := errors.Is(err, errScrubRestart) && !d.cfg.EndOnDamage
	return repairs || errors.Is(err, ErrDiskFull)
}

// run has the results of stop.
func (n *node) run(ctx context.Context) (storeFree bool, err error) {
	switch err := n.start(ctx); {
	case errors.Is(err, errInterrupted):
		return n.stop(nil)
	case err != nil:
		return n.stop(err)
	}
	cause := n.waitForEnd(ctx)
	full := n.store.causedByFullDisk(cause) // the stop can free some space
	storeFree, err = n.stop(cause)
	if full {
		err = fmt.Errorf("%w: %w", ErrDiskFull, err)
	}
	return storeFree, err
}

// Reload makes the daemon read its certificates, keys and authorities again, like SIGHUP. It
// returns at once. Invalid files are reported and not used.
func (d *Daemon) Reload() {
	if d.cfg.settings().Changed() {
		d.log.Warn("the file of --config has changed: the node keeps its settings until it starts again")
	}
	select {
	case d.reloads <- struct{}{}:
	default:
	}
}
