package faults

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/dustin/go-humanize/english"

	"github.com/unibus/unibus/sut/cluster"
)

// powerFailure kills daemons and drops what they had not synced.
type powerFailure struct {
	*stateFault
	loss    cluster.PowerLoss
	dropped map[cluster.NodeID]cluster.Dropped
}

// PowerFailure cuts the power of all victims at once: it kills the daemons and drops unsynced data,
// by a seed of each victim's own. Healing starts the victims again.
func PowerFailure(loss cluster.PowerLoss) Constructor { return powerConstructor("power-failure", loss) }

type powerParams struct {
	Keep int `json:"keep" doc:"percent of the unsynced pages and directory entries that survive, 0 to 100"`
}

func powerParamSet() paramSet {
	return params(powerParams{Keep: 50}, func(name string, p powerParams, c Call) (Constructor, error) {
		return powerConstructor(name, cluster.PowerLoss{Seed: c.Seed, KeepPercent: p.Keep}),
			checkRange("keep", p.Keep, 0, 100)
	})
}

func powerConstructor(name string, loss cluster.PowerLoss) Constructor {
	return func(victims ...cluster.NodeID) Fault {
		p := &powerFailure{loss: loss}
		p.stateFault = newStateFault(name, victims, stateKind{
			read: powerState, ready: requireRunning, inject: p.cut, heal: startAgain,
			// The file system counts its power failures, so a mere kill is never taken for one.
			probe: func(before, now nodeState, _ bool) presence {
				return stoppedBy(now, now.power.Cuts == before.power.Cuts+1 && killed(now.State))
			},
			affected: func(before, now nodeState) bool {
				return hasEnded(before, now) || now.power.Cuts != before.power.Cuts
			},
		}, cluster.CapLifecycle, cluster.CapPowerFail)
		return p
	}
}

// PowerRecord returns what a [PowerFailure] has dropped on each node, or nil for any other fault.
func PowerRecord(f Fault) map[cluster.NodeID]cluster.Dropped {
	p, ok := f.(*powerFailure)
	if !ok {
		return nil
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return maps.Clone(p.dropped)
}

// Inject cuts the power of all victims at the same time.
func (p *powerFailure) Inject(ctx context.Context, c cluster.Cluster) error {
	p.mu.Lock()
	p.dropped = map[cluster.NodeID]cluster.Dropped{}
	p.mu.Unlock()
	return p.stateFault.Inject(ctx, c)
}

func (p *powerFailure) cut(ctx context.Context, n cluster.Node, hitting func()) error {
	l, err := powerOf(n)
	if err != nil {
		return err
	}
	hitting()
	loss := p.loss
	loss.Seed = seedOf(n.ID(), loss.Seed)
	d, err := l.PowerFail(ctx, loss)
	if err != nil {
		return err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.dropped[n.ID()] = d
	return nil
}

// InForce also says what was lost.
func (p *powerFailure) InForce(ctx context.Context, c cluster.Cluster) (Observation, error) {
	o, err := p.stateFault.InForce(ctx, c)
	if err != nil {
		return o, err
	}
	dropped := PowerRecord(p)
	for _, id := range slices.Sorted(maps.Keys(dropped)) {
		d := dropped[id]
		o.Detail += fmt.Sprintf("; %s lost %d of %d unsynced pages (%d bytes), %d of %d unsynced directory operations, "+
			"and %s with them", id, d.DroppedPages, d.PendingPages, d.DroppedBytes, d.DroppedEntries, d.PendingEntries,
			english.Plural(d.LostFiles, "file", ""))
		for name, v := range map[string]float64{
			"dropped_pages": float64(d.DroppedPages), "dropped_bytes": float64(d.DroppedBytes),
			"dropped_entries": float64(d.DroppedEntries), "kept_pages": float64(d.KeptPages),
			"kept_entries": float64(d.KeptEntries), "lost_files": float64(d.LostFiles), "lost_bytes": float64(d.LostBytes),
		} {
			o.Figures[string(id)+"."+name] = v
		}
	}
	return o, nil
}

func powerState(ctx context.Context, n cluster.Node) (nodeState, error) {
	l, err := powerOf(n)
	if err != nil {
		return nodeState{}, err
	}
	s, err := processState(ctx, n)
	if err != nil {
		return s, err
	}
	power, err := l.PowerState(ctx)
	s.power = &power
	return s, nodeError(n.ID(), "read the file system's state of", err)
}

func powerOf(n cluster.Node) (cluster.PowerLoser, error) {
	l, ok := n.(cluster.PowerLoser)
	if !ok {
		return nil, fmt.Errorf("cut the power of %s: %w", n.ID(), ErrUnsupported)
	}
	return l, nil
}
