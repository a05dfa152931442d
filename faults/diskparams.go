package faults

import (
	"fmt"
	"io/fs"
	"time"

	"github.com/unibus/unibus/sut/cluster"
)

// This file defines and validates the parameters that a scenario's step can give to the faults that make a disk full,
// failing or slow; diskfault.go implements the faults. Each kind passes its defaults to params, with a function that
// turns a step's values into a Constructor, which later creates the fault for the target nodes.

// maxDiskDelay is the largest allowed delay. Jitter can double it, and a delayed operation must
// still finish within the probe timeout.
const maxDiskDelay = Duration(4 * time.Second)

type fullDiskParams struct {
	Free    byteSize `json:"free" doc:"space to leave free initially, such as 1MiB"`
	Restart bool     `json:"restart" doc:"healing also kills and restarts the server"`
}

func fullDisk() paramSet {
	return params(fullDiskParams{}, func(name string, p fullDiskParams, _ Call) (Constructor, error) {
		// A full disk affects 100 percent of the operations.
		return diskStep(name, cluster.DiskFault{Kind: cluster.DiskFull, FreeBytes: int64(p.Free)}, 100, p.Restart)
	})
}

type failingDiskParams struct {
	Percent float64 `json:"percent" doc:"share of the operations that are affected, 5 to 100"`
	Under   string  `json:"under" doc:"a directory of the store, such as jetstream/APP/streams/ORDERS; default: all"`
	Restart bool    `json:"restart" doc:"healing also kills and restarts the server"`
}

func failingDisk(kind cluster.DiskFaultKind) paramSet {
	return params(failingDiskParams{Percent: 100}, func(name string, p failingDiskParams, c Call) (Constructor, error) {
		return diskStep(name, cluster.DiskFault{Kind: kind, Under: p.Under, Seed: c.Seed}, p.Percent, p.Restart)
	})
}

type delayingDiskParams struct {
	Delay   Duration  `json:"delay" doc:"added to each operation, 1ms to 4s"`
	Jitter  *Duration `json:"jitter" doc:"how much the delay varies, up to the delay; default: a fifth of it"`
	Percent float64   `json:"percent" doc:"share of the operations that are affected, 5 to 100"`
	Under   string    `json:"under" doc:"a directory of the store, such as jetstream/APP/streams/ORDERS; default: all"`
}

func delayingDisk(kind cluster.DiskFaultKind) paramSet {
	defaults := delayingDiskParams{Delay: Duration(DefaultDelay), Percent: 100}
	return params(defaults, func(name string, p delayingDiskParams, c Call) (Constructor, error) {
		jitter := jitterOf(p.Delay, p.Jitter)
		want := cluster.DiskFault{Kind: kind, Under: p.Under, DelayMS: p.Delay.ms(), JitterMS: jitter.ms(), Seed: c.Seed}
		fault, err := diskStep(name, want, p.Percent, false) // healing needs no restart
		if err != nil {
			return nil, err
		}
		if err := checkRange("delay", p.Delay, Duration(time.Millisecond), maxDiskDelay); err != nil {
			return nil, err
		}
		if err := checkRange("jitter", jitter, 0, p.Delay); err != nil {
			return nil, err
		}
		return fault, nil
	})
}

// diskStep returns the constructor for a disk fault that affects the given percentage of operations, or an error if
// percent or want.Under is invalid. name is the fault's name in the history. If restart is set, healing also restarts
// the daemon.
func diskStep(name string, want cluster.DiskFault, percent float64, restart bool) (Constructor, error) {
	if want.Under != "" && (!fs.ValidPath(want.Under) || want.Under == ".") {
		return nil, fmt.Errorf("under is %q: use a path within the store, with no slash at either end", want.Under)
	}
	// A DiskFault spells "every operation" as 0, so 100 percent must become 0 and not 1000.
	want.PerMille = perMille(percent) % 1000
	return func(victims ...cluster.NodeID) Fault {
		return &diskFault{target: newTarget(name, victims), want: want, restart: restart}
	}, checkRange("percent", percent, 5, 100)
}
