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

// groupLimits reads cgroups v1 and v2, from the process's group up to the root. A missing file sets no limit.
func groupLimits(root fs.FS) (limits []int64) {
	groups, _ := fs.ReadFile(root, "proc/self/cgroup")
	for line := range strings.Lines(string(groups)) {
		_, line, _ = strings.Cut(strings.TrimSpace(line), ":")
		controller, group, _ := strings.Cut(line, ":")
		file, more := map[string]string{"": "memory.max", "memory": "memory.limit_in_bytes"}[controller]
		for ; more; group, more = path.Dir(group), group != path.Dir(group) {
			text, _ := fs.ReadFile(root, path.Join("sys/fs/cgroup", controller, group, file))
			if limit, err := strconv.ParseInt(strings.TrimSpace(string(text)), 10, 64); err == nil {
				limits = append(limits, limit)
			}
		}
	}
	return limits
}
