package memory

import (
	"cmp"
	"io/fs"
	"os"
	"path"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"

	"github.com/nats-io/nats-server/v2/server/sysmem"
)

const assumed = 4 << 30 // where the system does not tell

// Available returns the least of the machine's memory, the limits of this process's control groups, and GOMEMLIMIT.
func Available() int64 {
	return slices.Min(append(groupLimits(os.DirFS("/")), cmp.Or(sysmem.Memory(), assumed), debug.SetMemoryLimit(-1)))
}

// groupLimits reads cgroups v1 and v2.
func groupLimits(root fs.FS) (limits []int64) {
	groups, _ := fs.ReadFile(root, "proc/self/cgroup") // without it there are none
	for line := range strings.Lines(string(groups)) {
		_, line, _ = strings.Cut(strings.TrimSpace(line), ":")
		switch controller, group, _ := strings.Cut(line, ":"); controller {
		case "": // v2
			limits = append(limits, limitsUpFrom(root, "sys/fs/cgroup", group, "memory.max")...)
			limits = append(limits, limitsUpFrom(root, "sys/fs/cgroup", group, "memory.high")...) // systemd's MemoryHigh
		case "memory":
			limits = append(limits, limitsUpFrom(root, "sys/fs/cgroup/memory", group, "memory.limit_in_bytes")...)
		}
	}
	return limits
}

// limitsUpFrom reads a file in a group, and in each group above it. A missing file and the word "max" set no limit.
func limitsUpFrom(root fs.FS, mount, group, file string) (limits []int64) {
	text, _ := fs.ReadFile(root, path.Join(mount, group, file))
	if limit, err := strconv.ParseInt(strings.TrimSpace(string(text)), 10, 64); err == nil {
		limits = append(limits, limit)
	}
	if parent := path.Dir(group); parent != group {
		return append(limits, limitsUpFrom(root, mount, parent, file)...)
	}
	return limits
}
