package machine

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/sut/cluster"
)

func TestShortageOfAVolume(t *testing.T) {
	for _, c := range []struct {
		volume volume
		want   string
	}{
		{volume{}, ""},
		{volume{size: 20 << 20, free: 20 << 20}, "has 20 MiB free and needs 128 MiB"},
		{volume{size: 1 << 30, free: 200 << 20}, ""},
		{volume{size: 1 << 40, free: 300 << 20}, "needs 512 MiB"},
		{volume{size: 1 << 40, free: 1 << 30}, ""},
		{volume{size: 1 << 40, free: 1 << 30, inodes: 1 << 20, freeInodes: 10}, "inodes"},
	} {
		err := c.volume.shortage("/data")
		if (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%+v: got %v, want %q", c.volume, err, c.want)
		}
	}
}

const second = int64(time.Second)

// troubleAt100 returns what a watcher finds on a machine that is healthy until second 99, and then has the reading.
func troubleAt100(t *testing.T, later Reading, interrupted bool, nodes ...cluster.Metered) Problems {
	t.Helper()
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	var now atomic.Int64
	now.Store(99 * second)
	w := Watch(ctx, func() Reading {
		if now.Load() < 100*second {
			return Reading{DiskShare: volume{size: 1 << 30, free: 1 << 30, inodes: 1e6, freeInodes: 1e6}.share()}
		}
		return later
	}, func() []cluster.Metered { return nodes }, now.Load)
	w.Stop()
	w.meter(ctx)
	now.Store(100 * second)
	if interrupted {
		interrupt()
	}
	return w.Problems(ctx)
}

type fakeNode struct {
	process cluster.ProcessUsage
	disk    cluster.Usage
}

func (n fakeNode) ProcessUsage(context.Context) (cluster.ProcessUsage, error) { return n.process, nil }

func (n fakeNode) DiskUsage(context.Context) (cluster.Usage, error) { return n.disk, nil }

func TestWhoFilledTheDisk(t *testing.T) {
	full := Reading{Disk: errors.New("full disk")}
	for name, c := range map[string]struct {
		reading            Reading
		perNode            cluster.Usage
		byMachine, byNodes bool
	}{
		"another program":        {reading: full, perNode: cluster.Usage{Bytes: 100 << 20, Files: 900}, byMachine: true},
		"the nodes' bytes":       {reading: full, perNode: cluster.Usage{Bytes: 200 << 20}, byNodes: true},
		"the nodes' files":       {reading: full, perNode: cluster.Usage{Files: 200_000}, byNodes: true},
		"large nodes, no effect": {perNode: cluster.Usage{Bytes: 200 << 20}},
	} {
		node := fakeNode{disk: c.perNode}
		got := troubleAt100(t, c.reading, false, node, node, node)
		if (got.Shortage() != nil) != c.byMachine || (got.NodesFilledDisk() != nil) != c.byNodes {
			t.Errorf("%s: the machine has %v, and the nodes %v", name, got.Shortage(), got.NodesFilledDisk())
		}
	}
}

func TestExplain(t *testing.T) {
	type exit = history.Exit
	var (
		healthy     = troubleAt100(t, Reading{}, false)
		interrupted = troubleAt100(t, Reading{}, true)
		fullDisk    = troubleAt100(t, Reading{Disk: errors.New("full disk")}, false)
		noFiles     = troubleAt100(t, Reading{Descriptors: errors.New("no files")}, false)
		oom         = troubleAt100(t, Reading{OOMKills: 1}, false)

		ownFiles   = troubleAt100(t, Reading{Disk: errors.New("full")}, false, fakeNode{disk: cluster.Usage{Bytes: 1 << 30}})
		ownMemory  = troubleAt100(t, Reading{OOMKills: 1}, false, fakeNode{process: cluster.ProcessUsage{Memory: 2 << 30}})
		ownThreads = troubleAt100(t, Reading{}, false, fakeNode{process: cluster.ProcessUsage{Threads: 4000}})

		noSpace  = exit{Code: 1, Said: "membershipd: write 1.blk: no space left on device"}
		tooMany  = exit{Code: 1, Said: "membershipd: open 1.blk: too many open files"}
		inUse    = exit{Code: 1, Said: "membershipd: listen tcp 127.0.0.1:4222: bind: address already in use"}
		noThread = exit{Code: 2, Panicked: true, Said: "fatal error: newosproc"}
		panicked = exit{Code: 2, Panicked: true, Said: "panic: no space left on device"}
	)
	for name, c := range map[string]struct {
		trouble   Problems
		exit      exit
		takenPort string
		needs     cluster.Capability
		want      string
	}{
		"clean exit at an interrupt":    {trouble: interrupted, want: "interrupted"},
		"SIGHUP at an interrupt":        {trouble: interrupted, exit: exit{Code: 129}, want: "interrupted"},
		"second signal at an interrupt": {trouble: interrupted, exit: exit{Code: 1}, want: "interrupted"},
		"clean exit long before":        {trouble: interrupted, exit: exit{At: 90 * second}},
		"clean exit, no interrupt":      {trouble: healthy},
		"panic at an interrupt":         {trouble: interrupted, exit: panicked},
		"error at an interrupt":         {trouble: interrupted, exit: noSpace},
		"SIGKILL at an interrupt":       {trouble: interrupted, exit: exit{Code: 137}},

		"full disk":                  {trouble: fullDisk, exit: noSpace, want: "full disk"},
		"only the server says so":    {trouble: healthy, exit: noSpace},
		"panic on a full disk":       {trouble: fullDisk, exit: panicked},
		"other error on a full disk": {trouble: fullDisk, exit: tooMany},

		"no descriptors":   {trouble: noFiles, exit: tooMany, want: "no files"},
		"descriptor leak":  {trouble: healthy, exit: tooMany},
		"taken port":       {trouble: healthy, exit: inUse, takenPort: "127.0.0.1:4222", want: "127.0.0.1:4222"},
		"port bound twice": {trouble: healthy, exit: inUse},

		"OOM kill":              {trouble: oom, exit: exit{Code: 137}, want: "memory"},
		"SIGKILL before it":     {trouble: oom, exit: exit{Code: 137, At: 90 * second}},
		"SIGKILL without it":    {trouble: healthy, exit: exit{Code: 137}},
		"planned memory limit":  {trouble: oom, exit: exit{Code: 137}, needs: cluster.CapMemory},
		"no thread":             {trouble: healthy, exit: noThread, want: "thread"},
		"planned thread limit":  {trouble: healthy, exit: noThread, needs: cluster.CapThreads},
		"simulated, no threads": {exit: noThread},

		"the nodes filled the disk": {trouble: ownFiles, exit: noSpace},
		"a node leaked memory":      {trouble: ownMemory, exit: exit{Code: 137}},
		"a node leaked threads":     {trouble: ownThreads, exit: noThread},
	} {
		if c.exit.At == 0 {
			c.exit.At = 100*second - second/2
		}
		got := c.trouble.ExplainExit(c.exit, cluster.Exit{TakenPort: c.takenPort}, []cluster.Capability{c.needs})
		if (got == "") != (c.want == "") || !strings.Contains(got, c.want) {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}
