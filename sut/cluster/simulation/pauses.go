package simulation

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"
)

// This file injects pauses before lock acquisitions. A simulated machine has one CPU, and a goroutine runs until
// it blocks. A race in which another goroutine runs between two critical sections would therefore never occur.
//
// While pauses are enabled, the patched runtime calls pauseMicrosAt before it takes a lock. The seed selects a fraction
// of the call sites, and only those ever pause. A selected site pauses on each of its first visits and ever more
// rarely afterwards, so that hot sites do not use up the machine's budget, maxTotalPause. Sites that are not selected
// are marked in the program's shared variable, so that the program does not ask about them again.
//
// The shared variable is memory in the simulated program that the simulator also reads and writes. A branch is a run
// that continues from a snapshot with another seed.

// A PauseStrategy says how often and for how long goroutines are paused before they take a lock, to imitate the
// interleavings of a machine with several CPUs.
type PauseStrategy string

// Strategies.
const (
	Yield       PauseStrategy = "yield" // many sites yield to the other runnable goroutines
	BriefPauses PauseStrategy = "brief" // some sites wait for about as long as a packet or a disk takes
	LongPauses  PauseStrategy = "long"  // a few rarely visited sites wait for as long as an election takes
)

// A pauseRule holds the parameters of a PauseStrategy.
type pauseRule struct {
	oneIn         uint64 // one in this many call sites is selected
	certainVisits uint32 // the n-th visit to a selected site pauses with probability certainVisits/n
	visitLimit    uint32 // a site no longer pauses from this visit on; 0 for no limit
	shortest      time.Duration
	doublings     int // a pause lasts shortest<<k, for a random k from 0 to doublings
}

var pauseRules = map[PauseStrategy]pauseRule{
	Yield:       {oneIn: 4, certainVisits: 256},
	BriefPauses: {oneIn: 16, certainVisits: 3, shortest: 100 * time.Microsecond, doublings: 9},
	LongPauses:  {oneIn: 128, certainVisits: 4, visitLimit: 64, shortest: 200 * time.Millisecond, doublings: 3},
}

const (
	// maxTotalPause limits the sum of a machine's pauses.
	maxTotalPause = 3 * time.Second
	// afterUnlockWeight is how many times more likely a site is to be selected if the goroutine has just released a
	// lock. What the goroutine read under that lock may be stale after the pause.
	afterUnlockWeight = 4
)

// PauseStrategies lists all strategies.
func PauseStrategies() []PauseStrategy { return slices.Sorted(maps.Keys(pauseRules)) }

// Pauses configures pauses before lock acquisitions. The zero value disables them.
type Pauses struct {
	Strategy PauseStrategy `json:"strategy"`
	// Seed selects the call sites. If it is 0, the world's seed is used, so each branch of a snapshot selects
	// different sites.
	Seed uint64 `json:"seed,omitempty"`
}

// Check returns an error for an unknown strategy.
func (p Pauses) Check() error {
	if _, ok := pauseRules[p.Strategy]; !ok && p.Strategy != "" {
		return fmt.Errorf("%q is not a strategy for pauses at locks: use one of %v", p.Strategy, PauseStrategies())
	}
	return nil
}

// A LockPause records one pause of a goroutine.
type LockPause struct {
	At, For  time.Duration // the start, on the clock of [World.Now], and the length
	Function string        // the function that was about to take a lock
}

// pauseState holds a machine's pause configuration and the pauses made so far.
type pauseState struct {
	Pauses
	until            int64 // when pauses end, in nanoseconds since Epoch
	ignoredIsCurrent bool  // the program's set of ignored sites was built with the current seed
	total            time.Duration
	pauses           []LockPause
}

// PauseAtLocks enables pauses before lock acquisitions, in the functions whose coverage is recorded. No pause
// lasts beyond until, a time on the clock of [World.Now]. The setting survives restarts and is inherited by
// branches.
func (m *Machine) PauseAtLocks(p Pauses, until time.Duration) {
	m.pausing = pauseState{Pauses: p}
	if _, ok := pauseRules[p.Strategy]; ok {
		m.pausing.until = int64(until)
	}
}

// Paused lists the pauses since the last call to PauseAtLocks, not counting yields.
func (m *Machine) Paused() []LockPause { return slices.Clone(m.pausing.pauses) }

// updatePauseFlag tells the program whether to call pauseMicrosAt before it takes a lock. It is called each time before
// the program resumes.
func (m *Machine) updatePauseFlag() {
	s := m.sharedState()
	if s == nil {
		return
	}
	s.Pausing = 0
	if m.time >= m.pausing.until || m.pausing.total >= maxTotalPause { // m.time is virtual time, in nanoseconds
		return
	}
	s.Pausing = 1
	if !m.pausing.ignoredIsCurrent {
		clear(s.Ignored[:])
		m.pausing.ignoredIsCurrent = true
	}
}

// Results of pauseMicrosAt that the patched runtime does not treat as durations.
const (
	noPause   = 0
	yieldOnly = 1
)

// pauseMicrosAt returns how many microseconds a goroutine must sleep before it takes a lock, or noPause or yieldOnly.
// site is the caller's program counter, and slot is its index in Visits and Ignored of [rewrite.Shared]. afterUnlock
// is true if the goroutine has released a lock and taken none since.
func (m *Machine) pauseMicrosAt(site uint64, slot uint32, afterUnlock bool) uint32 {
	p := &m.pausing
	rule := pauseRules[p.Strategy]
	shared := m.sharedState()
	visits := shared.Visits[slot]
	function, covered := m.running.layout.FunctionAt(site)
	visitedTooOften := rule.visitLimit > 0 && visits >= rule.visitLimit
	if !covered || !rule.selects(cmp.Or(p.Seed, m.w.seed), site, afterUnlock) || visitedTooOften {
		shared.Ignored[slot] = true
		return noPause
	}
	if m.rand.Uint32N(max(1, visits)) >= rule.certainVisits {
		return noPause
	}
	drawn := rule.shortest << m.rand.IntN(rule.doublings+1)
	budgetLeft := maxTotalPause - p.total
	timeLeft := time.Duration(p.until - m.time)
	d := min(drawn, budgetLeft, timeLeft)
	if d <= time.Microsecond {
		return yieldOnly
	}
	p.total += d
	p.pauses = append(p.pauses, LockPause{At: time.Duration(m.time), For: d, Function: m.Program.Functions[function]})
	return uint32(d.Microseconds())
}

// selects reports whether a call site pauses under this rule. The result depends only on the arguments.
func (r pauseRule) selects(seed, site uint64, afterUnlock bool) bool {
	n := newRand(seed, site).Uint64N(r.oneIn)
	return n == 0 || afterUnlock && n < afterUnlockWeight
}
