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

const assumedMemory = 4 << 30 // bytes; used if the platform does not report its memory

// AvailableBytes returns the bytes of memory that this process may use: the minimum of the machine's memory, the
// process's cgroup limits, and GOMEMLIMIT.
func AvailableBytes() int64 {
	limits := cgroupLimits(os.DirFS("/"))
	machine := cmp.Or(sysmem.Memory(), assumedMemory)
	goLimit := debug.SetMemoryLimit(-1) // a negative value only reads the limit
	return slices.Min(append(limits, machine, goLimit))
}

// cgroupLimits returns all memory limits that apply to this process under cgroups v1 and v2.
func cgroupLimits(root fs.FS) (limits []int64) {
	groups, _ := fs.ReadFile(root, "proc/self/cgroup") // no file means no cgroups
	for line := range strings.Lines(string(groups)) {
		// A line has the form ID:CONTROLLER:PATH.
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

// limitsUpFrom returns the limits that a file sets in a cgroup and in each of its ancestors. A missing file or the
// value "max" sets no limit.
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
