package faultd

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/prometheus/procfs"
	"golang.org/x/sys/unix"

	"github.com/unibus/unibus/sut/cluster/agent"
)

// flagExiting is PF_EXITING. The kernel sets it some time before a process is a zombie.
const flagExiting = 0x4

// daemonGroup returns the directory of a process's control group for a controller. root is where
// the host's groups are mounted. The root group and the agent's own group are refused: a limit
// there would hit more than the daemon.
func daemonGroup(root string, pid int, controller string) (dir string, v2 bool, err error) {
	if root == "" {
		return "", false, agent.Unsupported("the agent has no access to the host's cgroups")
	}
	path, v2, err := groupOf(pid, controller)
	if err != nil {
		return "", v2, err
	}
	own, _, err := groupOf(os.Getpid(), controller)
	if err != nil {
		return "", v2, err
	}
	if path == own || path == "/" || strings.Contains(path, "..") {
		return "", v2, agent.Unsupported("the daemon has no cgroup of its own: it is in %s", path)
	}
	if v2 {
		return filepath.Join(root, path), v2, nil
	}
	return filepath.Join(root, controller, path), v2, nil
}

// groupOf reads the path of a process's group for a controller.
func groupOf(pid int, controller string) (path string, v2 bool, err error) {
	process, err := procfs.NewProc(pid)
	if err != nil {
		return "", false, fmt.Errorf("read cgroups of process %d: %w", pid, err)
	}
	groups, err := process.Cgroups()
	if err != nil {
		return "", false, fmt.Errorf("read cgroups of process %d: %w", pid, err)
	}
	if s, err := process.Stat(); err != nil || s.Flags&flagExiting != 0 {
		return "", false, errNotRunning // version 1 shows it in the root group
	}
	path, v2, ok := findGroup(groups, controller)
	if !ok {
		return "", v2, agent.Unsupported("the process has no cgroup for %s", controller)
	}
	return path, v2, nil
}

// findGroup finds the path for a controller. On hosts that mount both versions, the single group of
// version 2 stands beside those of version 1.
func findGroup(groups []procfs.Cgroup, controller string) (path string, v2, ok bool) {
	for _, g := range groups {
		if slices.Contains(g.Controllers, controller) {
			return g.Path, false, true
		}
		if g.HierarchyID == 0 {
			path, v2, ok = g.Path, true, true
		}
	}
	return path, v2, ok
}

// writeGroup writes a setting of a control group.
func writeGroup(dir, file, value string) error {
	err := os.WriteFile(filepath.Join(dir, file), []byte(value), 0)
	if errors.Is(err, fs.ErrPermission) || errors.Is(err, unix.EROFS) {
		return agent.Unsupported("the agent may not change the daemon's cgroup: %v", err)
	}
	return groupGone(err)
}

// readGroup reads a file of a control group.
func readGroup(dir, file string) (string, error) {
	b, err := os.ReadFile(filepath.Join(dir, file))
	return strings.TrimSpace(string(b)), groupGone(err)
}

// groupGone turns the error of a vanished group into errNotRunning: a group goes with its daemon.
func groupGone(err error) error {
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, unix.ENODEV) || errors.Is(err, unix.ESRCH) {
		return errNotRunning
	}
	return err
}

// parseLimit reads a number, or "max" for no limit.
func parseLimit(s string) (uint64, error) {
	if s == "max" {
		return agent.Unlimited, nil
	}
	n, err := strconv.ParseUint(s, 10, 64)
	if err != nil {
		return 0, fmt.Errorf("read limit of a cgroup: %w", err)
	}
	return n, nil
}
