package leak

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
)

// heapSlack is how much a heap may grow: maps, queues and caches keep their size.
const heapSlack = 8 << 20

// usage is what a server holds.
type usage struct {
	goroutines map[string]int // by their job
	heap       uint64         // bytes; 0 if the backend cannot tell
}

var (
	// frame matches a call in a stack trace, and has its function without the package's path.
	frame = regexp.MustCompile(`(?m)^(?:\S*/)?(\S+)\(.*\)$`)
	// starter matches closures, which only start the function that names a job.
	starter = regexp.MustCompile(`\.(func|gowrap)\d`)
	// links matches the jobs that connections need. Servers open some only when they first use them.
	links = regexp.MustCompile(`^(http|nats%2ego)\.|^server\.\(\*(client|sendq)\)`)
)

// jobs counts the goroutines in a dump by their outermost named function. It leaves out those of [links].
func jobs(dump string) map[string]int {
	count := map[string]int{}
	for stack := range strings.SplitSeq(dump, "\n\n") {
		job := ""
		for _, m := range frame.FindAllStringSubmatch(stack, -1) {
			if job == "" || !starter.MatchString(m[1]) {
				job = m[1]
			}
		}
		if job != "" && !links.MatchString(job) {
			count[job]++
		}
	}
	return count
}

// raise makes u at least as high as o.
func (u *usage) raise(o usage) {
	u.heap = max(u.heap, o.heap)
	for job, n := range o.goroutines {
		u.goroutines[job] = max(u.goroutines[job], n)
	}
}

// excess says what u holds beyond a level, or is "".
func (u usage) excess(level usage) string {
	var more []string
	for _, job := range slices.Sorted(maps.Keys(u.goroutines)) {
		if n := u.goroutines[job] - level.goroutines[job]; n > 0 {
			more = append(more, fmt.Sprintf("%d more goroutines in %s", n, job))
		}
	}
	if u.heap > level.heap+heapSlack {
		more = append(more, fmt.Sprintf("%d MiB more memory", (u.heap-level.heap)>>20))
	}
	return strings.Join(more, ", ")
}
