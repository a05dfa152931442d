package simulation

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"
)

// A PauseStrategy says how goroutines are held up before they take a lock, as other processors would
// do. Without one a goroutine runs until it blocks, and no race between two locks can show.
type PauseStrategy string

// Strategies.
const (
	Yield       PauseStrategy = "yield" // at many sites, the goroutines that are ready run first
	BriefPauses PauseStrategy = "brief" // some sites wait for about as long as a packet or a disk takes
	LongPauses  PauseStrategy = "long"  // a few rarely visited sites wait for as long as an election takes
)

// A pauseRule is the numbers of a strategy.
type pauseRule struct {
	oneIn     uint64 // of the sites is chosen
	always    uint32 // the n-th visit of a chosen site pauses with a chance of always/n
	rarerThan uint32 // visits; 0 for any number
	shortest  time.Duration
	doublings int // a pause is shortest, doubled up to so often
}

var pauseRules = map[PauseStrategy]pauseRule{
	Yield:       {oneIn: 4, always: 256},
	BriefPauses: {oneIn: 16, always: 3, shortest: 100 * time.Microsecond, doublings: 9},
	LongPauses:  {oneIn: 128, always: 4, rarerThan: 64, shortest: 200 * time.Millisecond, doublings: 3},
}

const (
	// maxPaused limits the sum of a machine's pauses.
	maxPaused = 3 * time.Second
	// gapWeight is how much more often a site is chosen if it follows an unlock. What the goroutine has
	// read under that lock may be out of date after the pause.
	gapWeight = 4
)

// PauseStrategies lists all strategies.
func PauseStrategies() []PauseStrategy { return slices.Sorted(maps.Keys(pauseRules)) }

// Pauses chooses pauses at locks. The zero value chooses none.
type Pauses struct {
	Strategy PauseStrategy `json:"strategy"`
	// Seed chooses the call sites. With 0, each branch chooses others, by its own seed.
	Seed uint64 `json:"seed,omitempty"`
}

// Check returns an error for an unknown strategy.
func (p Pauses) Check() error {
	if _, ok := pauseRules[p.Strategy]; !ok && p.Strategy != "" {
		return fmt.Errorf("%q is no strategy for pauses at locks: use one of %v", p.Strategy, PauseStrategies())
	}
	return nil
}

// A LockPause is a time for which a goroutine was held up.
type LockPause struct {
	At, For  time.Duration // At is as [World.Now]
	Function string        // that was about to take a lock
}

// pausing is the state of a machine's pauses.
type pausing struct {
	Pauses
	until  int64
	chosen bool // the program's ignored sites belong to the present seed
	total  time.Duration
	done   []LockPause
}

// PauseAtLocks holds up goroutines in the covered functions of the machine's programs. No pause lasts
// beyond until, which is as [World.Now]. Restarts and branches keep the setting.
func (m *Machine) PauseAtLocks(p Pauses, until time.Duration) {
	m.pausing = pausing{Pauses: p}
	if _, ok := pauseRules[p.Strategy]; ok {
		m.pausing.until = int64(until)
	}
}

// Paused lists the pauses since PauseAtLocks, without yields.
func (m *Machine) Paused() []LockPause { return slices.Clone(m.pausing.done) }

// announcePauses tells the program, before it resumes, whether to ask about its locks.
func (m *Machine) announcePauses() {
	s := m.shared()
	if s == nil {
		return
	}
	if s.Pausing = 0; m.time >= m.pausing.until || m.pausing.total >= maxPaused {
		return
	}
	if s.Pausing = 1; !m.pausing.chosen {
		clear(s.Ignored[:])
		m.pausing.chosen = true
	}
}

// pauseAt returns for how many microseconds a goroutine waits at a call site of a lock. 1 means to yield.
func (m *Machine) pauseAt(site uint64, slot uint32, gap bool) uint32 {
	p, s := &m.pausing, m.shared()
	rule, visits := pauseRules[p.Strategy], s.Visits[slot]
	function, covered := m.running.layout.FunctionAt(site)
	if !covered || !rule.chooses(cmp.Or(p.Seed, m.w.seed), site, gap) || rule.rarerThan > 0 && visits >= rule.rarerThan {
		s.Ignored[slot] = true
		return 0
	}
	if m.rand.Uint32N(max(1, visits)) >= rule.always {
		return 0
	}
	d := min(rule.shortest<<m.rand.IntN(rule.doublings+1), maxPaused-p.total, time.Duration(p.until-m.time))
	if d <= time.Microsecond {
		return 1
	}
	p.total += d
	p.done = append(p.done, LockPause{time.Duration(m.time), d, m.Program.Functions[function]})
	return uint32(d.Microseconds())
}

func (r pauseRule) chooses(seed, site uint64, gap bool) bool {
	n := stream(seed, site).Uint64N(r.oneIn)
	return n == 0 || gap && n < gapWeight
}
