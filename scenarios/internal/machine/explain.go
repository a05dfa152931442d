package machine

import (
	"errors"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/sut/cluster"
)

// noticeDelay is how much later than a server the harness may notice a problem on a busy machine.
const noticeDelay = int64(2 * time.Second)

// Trouble is the machine's problems during one scenario. Times are nanoseconds on the history's clock.
type Trouble struct {
	disk, descriptors, interrupt problem

	oomKills []interval // the kernel killed some process between these readings
	readAt   int64      // time of the latest reading; 0 before the first
}

type interval struct{ from, to int64 }

// A problem is the first sighting of one kind of trouble. The zero value means that it was not seen.
type problem struct {
	err    error
	seenAt int64
}

func (p *problem) note(err error, now int64) {
	if p.err == nil && err != nil {
		*p = problem{err, now}
	}
}

// precedes reports whether the problem can have begun before the exit.
func (p problem) precedes(x history.Exit) bool { return p.err != nil && p.seenAt-noticeDelay <= x.At }

// Shortage returns what the machine has lacked at some time, or nil.
func (t Trouble) Shortage() error { return errors.Join(t.disk.err, t.descriptors.err) }

// What servers and Go's runtime say when the operating system refuses them a resource. The messages about a lost
// store do not name the system's error.
const lostStore = `critical write error|JetStream was disabled|can't start JetStream`

var (
	saysNoSpace       = regexp.MustCompile(`(?i)no space left|short of space|` + lostStore)
	saysNoDescriptors = regexp.MustCompile(`(?i)too many open files|runtime: (netpollinit|eventfd) failed|` + lostStore)
	saysNoThread      = regexp.MustCompile(`^fatal error: newosproc|^runtime/cgo: pthread_create failed`)
)

// Scenario is what [Trouble.Explain] needs to know about a scenario.
type Scenario struct {
	// Needs shows whether the scenario limits a resource on purpose. If it does, a lack of that resource is not
	// the machine's fault, and the checker decides whether the server handled it correctly.
	Needs       []cluster.Capability
	Membershipd bool // the servers are membershipd, not plain nats-server
}

// Explain returns the problem of the machine that explains an exit, or "" if there is none. A problem explains only
// the kind of exit that it causes, so a panic still fails the build on a full disk or during an interrupt.
// backendExit is the backend's record of the same exit.
func (t Trouble) Explain(x history.Exit, backendExit cluster.Exit, s Scenario) string {
	watched := t.readAt != 0
	switch {
	case t.interrupt.precedes(x) && endedByStopSignal(x, s.Membershipd):
		return "the signal that interrupted the run reached the server too"
	case t.disk.precedes(x) && !x.Panicked && gaveUp(x, saysNoSpace):
		return t.disk.err.Error()
	case t.descriptors.precedes(x) && gaveUp(x, saysNoDescriptors):
		return t.descriptors.err.Error()
	case backendExit.TakenPort != "" && !x.Panicked && strings.Contains(x.Said, syscall.EADDRINUSE.Error()):
		return "another program listens on " + backendExit.TakenPort
	case t.killedForMemory(x) && !slices.Contains(s.Needs, cluster.CapMemory):
		return "the machine ran out of memory, and the kernel killed the server; lower --procs"
	case watched && gaveUp(x, saysNoThread) && !slices.Contains(s.Needs, cluster.CapThreads):
		return "the machine refused the server another thread; raise the limit on processes, or lower --procs"
	}
	return ""
}

// signalExit plus the number of a signal is the exit code of a process that the signal ended.
const signalExit = 128

// gaveUp reports whether the server exited with an error that matches. The last logged error of a server that
// was killed or that exited with 0 has nothing to do with its exit.
func gaveUp(x history.Exit, says *regexp.Regexp) bool {
	return x.Code > 0 && x.Code < signalExit && says.MatchString(x.Said)
}

// endedByStopSignal reports whether the exit is one that SIGHUP, SIGINT or SIGTERM causes in a healthy server.
func endedByStopSignal(x history.Exit, membershipd bool) bool {
	const sighup, sigint, sigterm = 1, 2, 15
	switch x.Code {
	case 0:
		return !x.Panicked
	case signalExit + sighup, signalExit + sigint, signalExit + sigterm: // before it has installed its handler
		return !x.Panicked
	case 1:
		if membershipd { // it exits with 1 at a second signal, so the harness must have sent the first
			return x.Stops > 0
		}
		return !strings.Contains(x.Said, "[FTL]") // some releases of nats-server exit with 1 after SIGTERM
	}
	return false
}

// killedForMemory reports whether a SIGKILL that the harness did not send coincides with an OOM kill.
func (t Trouble) killedForMemory(x history.Exit) bool {
	const sigkill = 9
	return x.Code == signalExit+sigkill && !x.Killed && slices.ContainsFunc(t.oomKills, func(i interval) bool {
		return i.from <= x.At && x.At <= i.to+noticeDelay
	})
}
