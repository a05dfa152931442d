package leak

import (
	"fmt"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"
)

// This file measures a server's goroutines and heap, and compares them with the level of the idle server before the
// run, to find leaks. Goroutines are counted by job, the function that they were started to run, so that a failure
// names what leaked.

// heapSlack is the heap growth that is tolerated, because maps, queues and caches keep their capacity.
const heapSlack = 8 << 20

// usage is a server's goroutine counts and heap size.
type usage struct {
	goroutines map[string]int // by job; see jobOf
	heap       uint64         // bytes; 0 if the backend cannot tell
}

var (
	// connectionJobs matches the goroutines that serve connections. They are not counted, because servers open some
	// connections only on first use. A stack dump escapes the dot in the package path nats.go as %2e.
	connectionJobs = regexp.MustCompile(`^(http|nats%2ego)\.|^server\.\(\*(client|sendq)\)`)
	// transientJobs matches the goroutines whose number varies while a server uses streams of its own. membershipd's
	// watchers have tickers only while they have a consumer. membershipd also keeps a raw read pending on each
	// block of its own streams, and those streams grow.
	transientJobs = regexp.MustCompile(`^server\.\(\*(consumer|msgBlock)\)|^tick\.|^os\.\(\*rawConn\)\.Read$`)
)

// jobs counts the goroutines in a stack dump by job, except for [connectionJobs].
func jobs(dump string) map[string]int {
	count := map[string]int{}
	for stack := range strings.SplitSeq(dump, "\n\n") {
		count[jobOf(stack)]++
	}
	maps.DeleteFunc(count, func(job string, _ int) bool { return job == "" || connectionJobs.MatchString(job) })
	return count
}

// jobOf returns the outermost function of a stack that is not a closure, such as "server.(*raft).run".
func jobOf(stack string) (job string) {
	// A stack lists the innermost call first, so the last match wins. Each call is a line "path/pkg.function(args)". A
	// closure (".func1") is used only if nothing better has been seen.
	for line := range strings.SplitSeq(stack, "\n") {
		argsStart := strings.LastIndexByte(line, '(')
		isCall := argsStart > 0 && strings.HasSuffix(line, ")") && !strings.HasPrefix(line, "runtime.")
		if isCall && (job == "" || !strings.Contains(line, ".func")) {
			job = path.Base(line[:argsStart])
		}
	}
	return job
}

// raiseTo sets each value of u to the maximum of u and o.
func (u *usage) raiseTo(o usage) {
	u.heap = max(u.heap, o.heap)
	for job, n := range o.goroutines {
		u.goroutines[job] = max(u.goroutines[job], n)
	}
}

// excess describes what u has above level, or returns "".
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
