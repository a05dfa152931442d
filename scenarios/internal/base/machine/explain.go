package machine

import (
	"regexp"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/sut/cluster"
)

// This file decides whether a server's unplanned exit was caused by the machine. That takes two things: a Watcher
// (watch.go) saw the problem in time, and the exit is of the kind that the problem causes. For example, a full disk
// explains exit code 1 with "no space left on device", but not a panic. A shortage that the nodes have caused
// explains nothing.

// noticeDelay is how much later than a server the harness may notice a problem on a busy machine.
const noticeDelay = int64(2 * time.Second)

// Problems holds the machine's problems during one scenario. Times are nanoseconds on the history's clock.
type Problems struct {
	disk, descriptors problem // too little disk space, too few file descriptors
	interrupt         problem // the run was cancelled, as by Ctrl-C

	oomKills []interval // the kernel killed some process between these readings
	readAt   int64      // time of the latest reading; 0 before the first

	nodes     nodesUsage
	diskShare cluster.Usage // according to the first reading
}

type interval struct{ from, to int64 }

// A problem is the first sighting of one kind of trouble. The zero value means that it was not seen.
type problem struct {
	err    error
	seenAt int64
}

func (p *problem) note(err error, now int64) {
	if p.err == nil && err != nil {
		*p = problem{err: err, seenAt: now}
	}
}

// precedes reports whether the problem can have begun before the exit.
func (p problem) precedes(x history.Exit) bool { return p.err != nil && p.seenAt-noticeDelay <= x.At }

// Shortage returns the first shortage of disk space or file descriptors that the nodes have not caused, or nil.
func (t Problems) Shortage() *reports.MachineProblem {
	first := t.diskShortage()
	if first.err == nil || t.descriptors.err != nil && t.descriptors.seenAt < first.seenAt {
		first = t.descriptors
	}
	if first.err == nil {
		return nil
	}
	return ProblemAt(first.seenAt, first.err.Error())
}

// ProblemAt describes a problem of the machine that the harness noticed at the given time.
func ProblemAt(noticed int64, reason string) *reports.MachineProblem {
	return &reports.MachineProblem{Reason: reason, Since: max(noticed-noticeDelay, 0)}
}

// diskShortage returns t.disk, unless the nodes have caused it.
func (t Problems) diskShortage() problem {
	if t.NodesFilledDisk() != nil {
		return problem{}
	}
	return t.disk
}

// lostStore matches a server's messages about losing its store. They do not include the operating system's error, so
// they count for both disk space and file descriptors.
const lostStore = `critical write error|JetStream was disabled|can't start JetStream`

var (
	// These match what the servers and the Go runtime log when the operating system refuses them a resource.
	saysNoSpace       = regexp.MustCompile(`(?i)no space left|short of space|` + lostStore)
	saysNoDescriptors = regexp.MustCompile(`(?i)too many open files|runtime: (netpollinit|eventfd) failed|` + lostStore)
	saysNoThread      = regexp.MustCompile(`^fatal error: newosproc|^runtime/cgo: pthread_create failed`)
)

// ExplainExit returns the problem of the machine that explains an exit, or "" if there is none. A problem explains only
// the kind of exit that it causes, so a panic still fails the build on a full disk or during an interrupt.
//
// backendExit is the backend's record of the same exit. needs are the scenario's capabilities: if the scenario
// limits a resource on purpose, the checker decides whether the server handled that correctly.
func (t Problems) ExplainExit(x history.Exit, backendExit cluster.Exit, needs []cluster.Capability) string {
	watched := t.readAt != 0
	mayLackMemory := !slices.Contains(needs, cluster.CapMemory) && t.nodes.process.Memory <= maxNodeMemory
	mayLackThreads := !slices.Contains(needs, cluster.CapThreads) && t.nodes.process.Threads <= maxNodeThreads
	switch {
	case t.interrupt.precedes(x) && endedByStopSignal(x):
		return "the signal that interrupted the run reached the server too"
	case t.diskShortage().precedes(x) && !x.Panicked && exitedWithError(x, saysNoSpace):
		return t.disk.err.Error()
	case t.descriptors.precedes(x) && exitedWithError(x, saysNoDescriptors):
		return t.descriptors.err.Error()
	case backendExit.TakenPort != "" && !x.Panicked && strings.Contains(x.Said, syscall.EADDRINUSE.Error()):
		return "another program listens on " + backendExit.TakenPort
	case t.killedForMemory(x) && mayLackMemory:
		return "the machine ran out of memory, and the kernel killed the server; lower --procs"
	case watched && exitedWithError(x, saysNoThread) && mayLackThreads:
		return "the machine refused the server another thread; raise the limit on processes, or lower --procs"
	}
	return ""
}

// signalExitBase plus the number of a signal is the exit code of a process that the signal ended.
const signalExitBase = 128

// exitedWithError reports whether the server exited with an error code, and its last error matches pattern. If a
// server was killed or exited with 0, its last logged error has nothing to do with the exit.
func exitedWithError(x history.Exit, pattern *regexp.Regexp) bool {
	lastError := x.Said // the panic message, or else the last error that the server logged
	return x.Code > 0 && x.Code < signalExitBase && pattern.MatchString(lastError)
}

// saysFatal matches the error with which membershipd or nats-server gives up.
var saysFatal = regexp.MustCompile(`^membershipd: |^nats-server|\[FTL]`)

// endedByStopSignal reports whether the exit is one that SIGHUP, SIGINT or SIGTERM causes in a healthy server.
func endedByStopSignal(x history.Exit) bool {
	const sighup, sigint, sigterm = 1, 2, 15
	switch x.Code {
	case 0:
		return !x.Panicked
	case signalExitBase + sighup, signalExitBase + sigint, signalExitBase + sigterm: // before it has installed its handler
		return !x.Panicked
	case 1:
		// membershipd exits with 1 at a second signal, and some releases of nats-server at the first. A server
		// that exits with 1 because it has failed logs a fatal error.
		return !x.Panicked && !saysFatal.MatchString(x.Said)
	}
	return false
}

// killedForMemory reports whether a SIGKILL that the harness did not send coincides with an OOM kill.
func (t Problems) killedForMemory(x history.Exit) bool {
	const sigkill = 9
	byHarness := x.Killed
	return x.Code == signalExitBase+sigkill && !byHarness && slices.ContainsFunc(t.oomKills, func(i interval) bool {
		return i.from <= x.At && x.At <= i.to+noticeDelay
	})
}
