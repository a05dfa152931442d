package check

import (
	"math"
	"regexp"
	"slices"
	"strings"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/impact"
	"github.com/unibus/unibus/reports/internal/semantics"
)

// never is the end of a fault that was not healed.
const never = math.MaxInt64 - semantics.ExitGrace

// An exitReason is a trait or an impact of faults, with what a server says that exits because of it.
type exitReason struct {
	trait  history.FaultTraits
	impact impact.Set
	says   *regexp.Regexp
}

// lostStore matches the errors about files that do not give the system's reason.
const lostStore = `critical write error|JetStream was disabled|can't start JetStream`

// The texts of errors are those of Linux and of WASI.
var (
	wrongClock = exitReason{trait: history.FaultMovesClock, says: regexp.MustCompile(`the clock is wrong`)}
	badDisk    = exitReason{trait: history.FaultFailsDisk,
		says: regexp.MustCompile(`(?i)no space left|input/output error|I/O error|` + lostStore)}
	slowDisk      = exitReason{impact: impact.SlowsSync, says: regexp.MustCompile(`it hangs, nothing was synced`)}
	noDescriptors = exitReason{impact: impact.ExhaustsDescriptors,
		says: regexp.MustCompile(`(?i)too many open files|file descriptor value too large|` + lostStore)}
	wrongDisk = exitReason{impact: impact.SwapsDisk, says: regexp.MustCompile(`belongs to node`)}
	// Damage can hit any file, and make any error.
	damagedFile = exitReason{impact: impact.DamagesFiles, says: regexp.MustCompile(`.`)}

	// starvations are fatal errors of Go's runtime, which no program can handle. They are no panics.
	starvations = []exitReason{
		{impact: impact.ExhaustsThreads, says: regexp.MustCompile(`^fatal error: newosproc|pthread_create failed`)},
		{impact: impact.ExhaustsMemory, says: regexp.MustCompile(`^fatal error: .*(out of memory|cannot allocate memory)`)},
		{impact: impact.ExhaustsDescriptors, says: regexp.MustCompile(`^fatal error: runtime: (netpollinit|eventfd) failed`)},
	}
)

// exitPlan is what a record has about reasons for exits.
type exitPlan struct {
	faults    []faultSpan
	mayExit   []history.Exit // that have not happened yet
	lateExits map[string]int // so far, by node; see foundLate
	converged []int64
	nodes     int
}

// faultSpan is one injection, from the decision until it was healed, or an operator action until its end.
type faultSpan struct {
	Span
	traits  history.FaultTraits
	impacts impact.Set
	nodes   []string
}

// holds reports whether the fault can keep a server from stopping.
func (f faultSpan) holds() bool { return f.impacts.Has(impact.DelaysStop) }

// gives reports whether the fault gives its victims a reason to exit.
func (f faultSpan) gives(r exitReason) bool { return f.traits.Has(r.trait) || f.impacts.Has(r.impact) }

func readExitPlan(h *history.History) *exitPlan {
	p := &exitPlan{mayExit: nodeExits(h, history.NodeMayExit), nodes: len(nodesWith(h, history.NodeWatched)),
		lateExits: map[string]int{}}
	healed := map[string][]int64{} // a name may be used again
	for i := range h.Events {
		switch e := &h.Events[i]; {
		case e.Kind == "fault" && (e.Stage == history.StageHealed || endsAction(e)):
			healed[e.Name] = append(healed[e.Name], e.At)
		case e.Kind == "converged" && e.Data["ok"] == true:
			p.converged = append(p.converged, e.At)
		}
	}
	for i := range h.Events {
		e := &h.Events[i]
		if e.Kind != "fault" || e.Stage != history.StageDecided || e.Noop {
			continue
		}
		if kind, traits := e.Fault(); kind != "" {
			during := Span{e.At, firstFrom(healed[e.Name], e.At)}
			p.faults = append(p.faults, faultSpan{during, traits, impact.Of(kind), e.Nodes})
		}
	}
	return p
}

func endsAction(e *history.Event) bool {
	return e.Data[history.DataAction] != nil && (e.Stage == history.StageInForce || e.Stage == history.StageNotSeen)
}

// asked reports whether an operator made the server leave by other means than SIGTERM, and it did so cleanly.
func (p *exitPlan) asked(x history.Exit) bool {
	return x.Code == 0 && slices.ContainsFunc(p.faults, func(f faultSpan) bool {
		return f.impacts.Has(impact.AllowsCleanExit) &&
			slices.Contains(f.nodes, x.Node) && f.From <= x.At && x.At <= f.To+semantics.ExitNotice
	})
}

// firstFrom is the earliest time that is not before from, or never.
func firstFrom(times []int64, from int64) int64 {
	first := never
	for _, t := range times {
		if t >= from {
			first = min(first, t)
		}
	}
	return first
}

// announced reports whether the plan has announced the exit. Each announcement counts once.
func (p *exitPlan) announced(x history.Exit) bool {
	i := slices.IndexFunc(p.mayExit, func(may history.Exit) bool {
		return may.Node == x.Node && may.At <= x.At && may.Code == x.Code && strings.Contains(x.Said, may.Said)
	})
	if i >= 0 {
		p.mayExit = slices.Delete(p.mayExit, i, i+1)
	}
	return i >= 0
}

// victims lists the nodes that had a fault of the reason around the exit, if the server gave that
// reason.
func (p *exitPlan) victims(r exitReason, x history.Exit) (nodes []string) {
	for _, f := range p.faults {
		if f.gives(r) && f.From <= x.At && x.At <= p.feltUntil(f) && r.says.MatchString(x.Said) {
			nodes = append(nodes, f.nodes...)
		}
	}
	slices.Sort(nodes)
	return slices.Compact(nodes)
}

// feltUntil is when a server has noticed a fault at the latest. Other faults that outlast it can delay
// that. Damage stays until the cluster has converged.
func (p *exitPlan) feltUntil(f faultSpan) int64 {
	if f.gives(damagedFile) {
		return firstFrom(p.converged, f.To)
	}
	end := f.To
	for _, other := range p.faults {
		if other.Has(f.To) {
			end = max(end, other.To)
		}
	}
	return end + semantics.ExitGrace
}

func (p *exitPlan) hit(x history.Exit, reasons ...exitReason) bool {
	return slices.ContainsFunc(reasons, func(r exitReason) bool { return slices.Contains(p.victims(r, x), x.Node) })
}

// caused reports whether the server gave up in an orderly way, because of a fault.
func (p *exitPlan) caused(x history.Exit, membershipd bool) bool {
	const exitSettings = 2 // of membershipd
	if x.Code != exitError && (x.Code != exitSettings || !membershipd) {
		return false
	}
	if wrongClock.says.MatchString(x.Said) { // a majority of wrong clocks outvotes a right one
		return membershipd && (p.hit(x, wrongClock) || len(p.victims(wrongClock, x)) > p.nodes/2 || p.tied(x))
	}
	if p.hit(x, badDisk, slowDisk, noDescriptors, wrongDisk, damagedFile) {
		return true
	}
	if !membershipd {
		return false
	}
	return p.foundLate(x)
}

// foundLate reports whether membershipd stopped to repair earlier damage. After a fast start it may find
// that long after the cluster has converged. Each damage excuses one such exit of a node.
func (p *exitPlan) foundLate(x history.Exit) bool {
	if !strings.Contains(x.Said, "the next start repairs it") {
		return false
	}
	damages := 0
	for _, f := range p.faults {
		if f.gives(damagedFile) && slices.Contains(f.nodes, x.Node) && f.From <= x.At {
			damages++
		}
	}
	p.lateExits[x.Node]++
	return p.lateExits[x.Node] <= damages
}

// tied reports whether the server restarted because it could not tell whose clock was wrong: another
// node's was, and a second fault kept it from asking a third node.
func (p *exitPlan) tied(x history.Exit) bool {
	return strings.Contains(x.Said, "ahead of the others until now") &&
		slices.ContainsFunc(p.faults, func(clock faultSpan) bool {
			return clock.gives(wrongClock) && clock.From <= x.At && x.At <= p.feltUntil(clock) &&
				slices.ContainsFunc(p.faults, func(f faultSpan) bool {
					return !slices.Equal(f.nodes, clock.nodes) && f.From < clock.To && clock.From < f.To+semantics.ExitGrace
				})
		})
}

// starved reports whether Go's runtime ended the server because a fault took what it needs.
func (p *exitPlan) starved(x history.Exit) bool { return p.hit(x, starvations...) }

// freeToStop is since when the server was told to stop, and no fault held it.
func (p *exitPlan) freeToStop(x history.Exit) int64 {
	since := x.StopAt
	for _, f := range p.faults {
		if f.holds() && slices.Contains(f.nodes, x.Node) && f.From <= x.At {
			since = max(since, f.To)
		}
	}
	return since
}
