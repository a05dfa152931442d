package faultd

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/unibus/unibus/sut/cluster/agent"
)

const (
	// exhaustPoll is the time between two steps of the limit.
	exhaustPoll = time.Millisecond
	// maxExhaustMS bounds ExhaustMemoryParams.
	maxExhaustMS = 60_000
	// leastMemory is the lowest limit: one page.
	leastMemory = 4096
)

// memory lowers the memory limit of the daemon's control group, which is new after each restart.
//
//	cgroup v1: the kernel refuses a limit below what is in use (EBUSY). The agent sets the limit to
//	           the usage again and again, until the daemon needs one more page.
//	cgroup v2: the kernel accepts any limit, and kills at once.
type memory struct {
	root string // where the host's control groups are mounted; "" for nowhere
	proc processes
}

func (m memory) handlers() []handler {
	return []handler{handle(agent.ExhaustMemory, concurrent, m.exhaust)}
}

// exhaust returns as soon as the kernel has killed the daemon and counted that.
func (m memory) exhaust(ctx context.Context, p agent.ExhaustMemoryParams) (r agent.ExhaustMemoryResult, err error) {
	if p.BoundMS < 1 || p.BoundMS > maxExhaustMS {
		return r, agent.BadRequest("cannot exhaust memory within %[2]d ms: want 1 to %[1]d", maxExhaustMS, p.BoundMS)
	}
	now, err := m.proc.running()
	if err != nil {
		return r, err
	}
	dir, _, err := daemonGroup(m.root, now.PID, "memory")
	if err != nil {
		return r, err
	}
	g, err := openGroup(dir)
	if err != nil {
		return r, err
	}
	defer func() { err = errors.Join(err, g.close()) }()
	ctx, cancel := context.WithTimeout(ctx, time.Duration(p.BoundMS)*time.Millisecond)
	defer cancel()
	began := time.Now()
	if r.Usage, err = g.used(); err != nil {
		return r, err
	}
	before := g.killed()
	t := time.NewTicker(exhaustPoll)
	defer t.Stop()
	for {
		g.lower(&r)
		r.Kills = max(r.Kills, g.killed()-before)
		r.TookMS = agent.MS(time.Since(began))
		if s, err := m.proc.stat(now.PID); err != nil || dead(s) || s.Starttime != now.StartTime {
			return r, nil
		}
		select {
		case <-ctx.Done():
			return r, errors.Join(fmt.Errorf("exhaust the daemon's memory (%d bytes in use, limit %d): %w", r.Usage, r.Limit,
				ctx.Err()), g.lift())
		case <-t.C:
		}
	}
}

// memoryGroup keeps the files of a control group open, to read the counts while the group vanishes.
type memoryGroup struct {
	limit, usage, events, fails *os.File // fails is nil with cgroup v2
	unlimited                   string
	lowest                      func(usage uint64) uint64
}

func openGroup(dir string) (g *memoryGroup, err error) {
	g = &memoryGroup{unlimited: "-1", lowest: func(usage uint64) uint64 { return max(leastMemory, usage) }}
	names := []string{"memory.limit_in_bytes", "memory.usage_in_bytes", "memory.oom_control", "memory.failcnt"}
	if _, err := os.Stat(filepath.Join(dir, "memory.max")); err == nil {
		names = []string{"memory.max", "memory.current", "memory.events"}
		g.unlimited, g.lowest = "max", func(uint64) uint64 { return leastMemory }
	}
	at := []**os.File{&g.limit, &g.usage, &g.events, &g.fails}
	for i, name := range names {
		flag := os.O_RDONLY
		if i == 0 {
			flag = os.O_RDWR
		}
		f, err := os.OpenFile(filepath.Join(dir, name), flag, 0)
		if err != nil {
			return nil, errors.Join(fmt.Errorf("open the daemon's cgroup: %w", err), g.close())
		}
		*at[i] = f
	}
	return g, nil
}

func (g *memoryGroup) close() (err error) {
	for _, f := range []*os.File{g.limit, g.usage, g.events, g.fails} {
		if f != nil {
			err = errors.Join(err, f.Close())
		}
	}
	return err
}

func (g *memoryGroup) used() (uint64, error) { return number(g.usage) }

// killed returns how many processes the kernel has killed, or 0 if the group is gone.
func (g *memoryGroup) killed() uint64 {
	for line := range strings.Lines(content(g.events)) {
		var n uint64
		if _, err := fmt.Sscanf(line, "oom_kill %d", &n); err == nil {
			return n
		}
	}
	return 0
}

// lower sets the lowest limit that the kernel accepts.
func (g *memoryGroup) lower(r *agent.ExhaustMemoryResult) {
	usage, err := g.used()
	if err != nil {
		return // the group is gone
	}
	limit := g.lowest(usage)
	if _, err := g.limit.WriteAt([]byte(strconv.FormatUint(limit, 10)), 0); err == nil {
		r.Limit = limit
	}
	if g.fails != nil {
		if n, err := number(g.fails); err == nil {
			r.Failed = n
		}
	}
}

func (g *memoryGroup) lift() error {
	if _, err := g.limit.WriteAt([]byte(g.unlimited), 0); err != nil && !errors.Is(err, unix.ENODEV) {
		return fmt.Errorf("lift the memory limit: %w", err)
	}
	return nil
}

func content(f *os.File) string {
	b := make([]byte, os.Getpagesize())
	n, _ := f.ReadAt(b, 0) // ends with io.EOF; empty if the group is gone
	return string(b[:n])
}

func number(f *os.File) (uint64, error) {
	n, err := strconv.ParseUint(strings.TrimSpace(content(f)), 10, 64)
	if err != nil {
		return 0, fmt.Errorf("read %s: %w", filepath.Base(f.Name()), err)
	}
	return n, nil
}
