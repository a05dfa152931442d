package leak

import (
	"fmt"
	"maps"
	"path"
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
	// links matches the jobs that connections need. Servers open some only when they first use them.
	links = regexp.MustCompile(`^(http|nats%2ego)\.|^server\.\(\*(client|sendq)\)`)
	// passing matches the jobs that come and go as long as a server uses streams of its own.
	// membershipd's watchers have tickers only while they have a consumer. It has a gate, which is a raw read,
	// on each block of its own streams, and those grow.
	passing = regexp.MustCompile(`^server\.\(\*(consumer|msgBlock)\)|^tick\.|^os\.\(\*rawConn\)\.Read$`)
)

// jobs counts the goroutines in a dump, without those of [links].
func jobs(dump string) map[string]int {
	count := map[string]int{}
	for stack := range strings.SplitSeq(dump, "\n\n") {
		count[jobOf(stack)]++
	}
	maps.DeleteFunc(count, func(job string, _ int) bool { return job == "" || links.MatchString(job) })
	return count
}

// jobOf returns the outermost function of a stack that is no closure, such as "server.(*raft).run".
func jobOf(stack string) (job string) {
	for line := range strings.SplitSeq(stack, "\n") {
		arguments := strings.LastIndexByte(line, '(')
		call := arguments > 0 && strings.HasSuffix(line, ")") && !strings.HasPrefix(line, "runtime.")
		if call && (job == "" || !strings.Contains(line, ".func")) {
			job = path.Base(line[:arguments])
		}
	}
	return job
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
