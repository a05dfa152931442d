package docker

import (
	"context"
	"os"
	"path/filepath"
	"time"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/mount"

	"github.com/unibus/unibus/sut/cluster/agent"
)

const (
	// hostCgroups is where the engine's host mounts its control groups. The agent sees them at
	// agentCgroups.
	hostCgroups  = "/sys/fs/cgroup"
	agentCgroups = "/cgroups"
)

// exhaustBound is how long a daemon may survive with hardly any memory, on a loaded machine.
const exhaustBound = 30 * time.Second

// cgroupsUnavailable returns why the daemon's resources cannot be limited, or "".
func cgroupsUnavailable() string {
	if why := engineIsolationReason(); why != "" {
		return why + ": the agent has no access to its cgroups"
	}
	for _, at := range []string{"memory", "cgroup.controllers"} {
		if _, err := os.Stat(filepath.Join(hostCgroups, at)); err == nil {
			return ""
		}
	}
	return "this host has no memory cgroups in " + hostCgroups
}

// ExhaustMemory implements cluster.MemoryLimited. The engine reports the kill much later than the
// agent.
func (p *pod) ExhaustMemory(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, exhaustBound)
	defer cancel()
	p.mu.Lock()
	start := p.starts
	p.ending.Killed = true
	p.mu.Unlock()
	r, err := agent.ExhaustMemory.Call(ctx, p.ctl,
		agent.ExhaustMemoryParams{BoundMS: int(exhaustBound.Milliseconds()) / 2})
	if r.Kills > 0 {
		p.mu.Lock()
		p.oomKilled = p.starts == start // not if it was started again meanwhile
		p.mu.Unlock()
	}
	return err
}

// mountCgroups gives the agent the host's control groups. It changes only that of its node's
// daemon. It sets a limit at once, while the engine takes 50 ms and more.
func mountCgroups(h *container.HostConfig) {
	h.CgroupnsMode = container.CgroupnsModeHost
	h.Mounts = append(h.Mounts, mount.Mount{Type: mount.TypeBind, Source: hostCgroups, Target: agentCgroups})
}
