package faults

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"syscall"
	"time"

	"github.com/unibus/unibus/sut/base/spelling"
	"github.com/unibus/unibus/sut/cluster"
)

// This file defines the operator action reload, which changes the configuration file of running nats-servers and
// sends them SIGHUP. A reload counts as done once /varz shows a new config_load_time, and as refused if the server
// logs that it failed.
//
// The framework in op.go calls prepare to read the initial state, perform to make the change, and probe to observe
// whether it has taken effect.

// reloadFailedPrefix precedes the reason in nats-server's log when a reload fails.
const reloadFailedPrefix = "Failed to reload server configuration: "

type reloadParams struct {
	Set    map[string]any `json:"set" secret:"true" doc:"settings of nats-server that change; null removes one"`
	Config map[string]any `json:"config" file:"config" doc:"a whole new configuration file"`
}

func defineReload() Definition {
	return defineAction(Definition{
		Name: "reload", Traits: traitWholeCluster,
		Doc:       "changes nats-server's configuration file, and makes the server reload it",
		Mechanism: "the backend rewrites the file and sends SIGHUP; /varz must show a new config_load_time",
	}, reloadParams{}, func(p reloadParams, c *console) (operation, error) {
		if p.Set != nil && p.Config != nil {
			return nil, errors.New("give set or config, not both")
		}
		c.needs = []cluster.Capability{cluster.CapLifecycle}
		c.requires.Only = cluster.NATSServer
		return &reload{console: c, reloadParams: p}, normalizeUnits(p.Set)
	})
}

// serverSchema lists the settings in nats-server's configuration file that are sizes or durations.
var serverSchema = schema{
	kindSize: "max_payload max_pay max_pending max_control_line max_connect_line " +
		"max_memory_store max_mem_store max_memory max_mem " +
		"max_file_store max_file max_store max_disk max_outstanding_catchup max_buffered_size " +
		"memory_max_stream_bytes mem_max_stream_bytes store_max_stream_bytes disk_max_stream_bytes",
	kindDuration: "write_deadline ping_interval lame_duck_duration lame_duck_grace_period sync sync_interval " +
		"duplicate_window timeout ack_wait consumer_inactive_threshold",
}

// normalizeUnits rewrites the sizes and durations in set, in place, to forms that nats-server can
// parse. The server accepts neither days nor quoted sizes.
func normalizeUnits(set cluster.Settings) (err error) {
	for _, key := range slices.Sorted(maps.Keys(set)) {
		kind, _ := serverSchema.kindOf(key) // the server validates all other keys
		switch v := set[key].(type) {
		case cluster.Settings:
			err = normalizeUnits(v)
		case string:
			if kind == kindSize {
				set[key], err = spelling.ParseSize(v)
			}
			if kind == kindDuration {
				set[key] = spelling.WithoutDays(v)
			}
		}
		if err != nil {
			return fmt.Errorf("%s: %w", key, err)
		}
	}
	return nil
}

// reload is one run of the action.
type reload struct {
	*console // has the step's target, and talks to the cluster
	reloadParams

	nodes    []cluster.Node
	loadedAt map[cluster.NodeID]time.Time // each node's config_load_time before the reload
}

func (r *reload) prepare(ctx context.Context) (err error) {
	if r.server().HasControlAPI() { // refusef marks the step as impossible, as opposed to a cluster failure
		return refusef("membershipd does not reload its configuration")
	}
	if r.nodes, _, err = r.runningVictims(ctx); err != nil { // the running nodes that the target selects
		return err
	}
	return r.retry(ctx, func() (err error) {
		r.loadedAt, err = collect(r.nodes, func(n cluster.Node) (time.Time, error) {
			v, err := r.varz(ctx, n.ID())
			return v.ConfigLoad, err
		})
		return err
	})
}

func (r *reload) perform(ctx context.Context) error {
	for _, n := range r.nodes {
		if err := r.rewrite(ctx, n); err != nil {
			return nodeError(n.ID(), "reconfigure", err)
		}
		if err := r.signal(ctx, n); err != nil {
			return err
		}
	}
	return r.awaitEffect(ctx, effectTimeout, r.probe)
}

func (r *reload) rewrite(ctx context.Context, n cluster.Node) error {
	changes := r.changes(n.ID())
	if len(changes) == 0 {
		return nil
	}
	file, ok := n.(cluster.Reconfigurable)
	if !ok {
		return ErrUnsupported
	}
	return file.Reconfigure(ctx, changes)
}

// changes returns the settings to merge into a node's configuration, and records the merged result
// in the Operator for later reloads. If the step gives a whole file, the changes are the difference
// between that file and the node's current settings.
func (r *reload) changes(id cluster.NodeID) cluster.Settings {
	o := r.Operator // shared by all actions of the run
	o.mu.Lock()
	defer o.mu.Unlock()
	current, reloaded := o.settings[id]
	if initial := r.cluster.Spec().ConfigOf(id); !reloaded && initial != nil {
		current = initial.Settings
	}
	changes := r.Set
	if r.Config != nil {
		changes = difference(current, r.Config)
	}
	if o.settings == nil {
		o.settings = map[cluster.NodeID]cluster.Settings{}
	}
	o.settings[id] = cluster.Merged(current, changes)
	return changes
}

// difference returns the changes that turn old into next. A removed key has a nil value.
func difference(old, next cluster.Settings) cluster.Settings {
	changes := cluster.Settings{}
	for key := range cluster.Merged(old, next) {
		was, wasBlock := old[key].(cluster.Settings)
		block, isBlock := next[key].(cluster.Settings)
		switch {
		case asJSON(old[key]) == asJSON(next[key]): // unchanged
		case wasBlock && isBlock:
			changes[key] = difference(was, block)
		default:
			changes[key] = next[key]
		}
	}
	return changes
}

// signal sends SIGHUP and waits until the node has reloaded its configuration or logged why it
// could not.
func (r *reload) signal(ctx context.Context, n cluster.Node) error {
	logBefore, err := cluster.ReadLog(ctx, n)
	if err == nil {
		err = n.Signal(ctx, syscall.SIGHUP)
	}
	if err != nil {
		return nodeError(n.ID(), "reload", err)
	}
	return r.awaitEffect(ctx, effectTimeout, func(ctx context.Context) (Observation, error) {
		log, err := cluster.ReadLog(ctx, n)
		if err != nil {
			return Observation{}, fmt.Errorf("read the log of %s: %w", n.ID(), err)
		}
		// Search only what has been logged since the signal.
		if _, why, refused := bytes.Cut(log[min(len(logBefore), len(log)):], []byte(reloadFailedPrefix)); refused {
			why, _, _ = bytes.Cut(why, []byte("\n"))
			return Observation{}, refusef("%s says: %s", n.ID(), why)
		}
		return r.probeNode(ctx, n.ID())
	})
}

func (r *reload) probeNode(ctx context.Context, id cluster.NodeID) (Observation, error) {
	v, err := r.varz(ctx, id)
	if err != nil {
		return Observation{}, err
	}
	return probeResult(!v.ConfigLoad.Equal(r.loadedAt[id]), "%s read its configuration at %s", id,
		v.ConfigLoad.UTC().Format("15:04:05.000"))
}

func (r *reload) probe(ctx context.Context) (Observation, error) {
	return r.probeVictims(func(id cluster.NodeID) (Observation, error) { return r.probeNode(ctx, id) })
}
