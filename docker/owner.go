package docker

import (
	"fmt"
	"os"
	"strconv"
	"strings"
	"syscall"

	"github.com/prometheus/procfs"

	"github.com/unibus/unibus/docker/internal/job"
	"github.com/unibus/unibus/sut/cluster"
)

// Labels of all resources.
const (
	LabelProject = "io.unibus.chaos" // "1", on images too
	labelRun     = "io.unibus.run"
	labelCluster = "io.unibus.cluster"
	labelNode    = "io.unibus.node"
	labelRole    = "io.unibus.role"
	labelPID     = "io.unibus.owner.pid"
	labelStart   = "io.unibus.owner.start" // start time of that process: PIDs are reused
	labelBoot    = "io.unibus.owner.boot"
	labelHost    = "io.unibus.owner.host"
	labelJob     = "io.unibus.owner.container" // "" for a harness outside of the engine's containers
)

// owner identifies the harness process that made a resource.
type owner struct{ pid, start, boot, host, job string }

func self() (owner, error) {
	host, err := os.Hostname()
	if err != nil {
		return owner{}, fmt.Errorf("name this host: %w", err)
	}
	id := job.Own().ID
	if id != "" {
		host = id // a container may have the name of its host, and has other PIDs
	}
	pid := os.Getpid()
	return owner{pid: strconv.Itoa(pid), start: startTime(pid), boot: bootID(), host: host, job: id}, nil
}

func (o owner) labels() map[string]string {
	return map[string]string{LabelProject: "1", labelPID: o.pid, labelStart: o.start, labelBoot: o.boot,
		labelHost: o.host, labelJob: o.job}
}

// Labels returns the labels of one resource of a cluster. node may be "".
func (b *Backend) Labels(spec cluster.Spec, node cluster.NodeID, role string) map[string]string {
	m := b.owner.labels()
	m[labelRun], m[labelCluster], m[labelRole] = spec.RunID, spec.Name, role
	if node != "" {
		m[labelNode] = string(node)
	}
	return m
}

// ownerDead reports whether the harness that made a resource is certainly dead. That of another
// host counts as alive.
func ownerDead(labels map[string]string, host string) bool {
	if labels[LabelProject] != "1" || labels[labelHost] != host {
		return false
	}
	if b := bootID(); b != "" && labels[labelBoot] != b {
		return true
	}
	pid, err := strconv.Atoi(labels[labelPID])
	if err != nil {
		return false
	}
	start := startTime(pid)
	if start == "" {
		return procMounted() || !exists(pid)
	}
	return start != labels[labelStart]
}

// procMounted reports whether /proc works here. If so, a process without a start time is gone or a
// zombie.
func procMounted() bool { return startTime(os.Getpid()) != "" }

// exists asks the kernel, on systems without /proc.
func exists(pid int) bool {
	p, err := os.FindProcess(pid)
	if err != nil {
		return false
	}
	defer func() { _ = p.Release() }() // nothing to release
	return p.Signal(syscall.Signal(0)) == nil
}

// startTime returns when a process started, in clock ticks since boot, or "" if it does not run.
func startTime(pid int) string {
	p, err := procfs.NewProc(pid)
	if err != nil {
		return ""
	}
	s, err := p.Stat()
	if err != nil || s.State == "Z" {
		return ""
	}
	return strconv.FormatUint(s.Starttime, 10)
}

func bootID() string {
	b, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	if err != nil {
		return ""
	}
	return strings.TrimSpace(string(b))
}
