package simulation

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/unibus/unibus/sut/cluster/program"
)

func loadGuest(t *testing.T) *Program {
	t.Helper()
	program.NeedSimulation(t)
	path, err := program.Module(t.Context(), "./sut/cluster/simulation/testdata/guest", program.Options{})
	if err != nil {
		t.Fatal(err)
	}
	p, err := LoadFile(t.Context(), path)
	if err != nil {
		t.Fatal(err)
	}
	return p
}

// begin runs the guest for half a second.
func begin(t *testing.T, p *Program, task string) *Machine {
	t.Helper()
	w := New(p, 1, 1, LAN)
	t.Cleanup(w.Close)
	m := w.Machines[0]
	m.Args = []string{"guest", task}
	if err := m.Start(); err != nil {
		t.Fatal(err)
	}
	w.Run(time.Second / 2)
	return m
}

func TestTakeBlocks(t *testing.T) {
	p := loadGuest(t)
	m := begin(t, p, "race")
	inMain := func(blocks []int) []int {
		return slices.DeleteFunc(blocks, func(b int) bool { return p.FunctionOf(b) != "main.main" })
	}
	first, other := inMain(m.TakeBlocks(nil)), inMain(begin(t, p, "leak").TakeBlocks(nil))
	if len(first) == 0 || slices.Equal(first, other) {
		t.Errorf("two cases of the switch in main have run the blocks %v and %v", first, other)
	}
	if again := m.TakeBlocks(nil); len(again) > 0 {
		t.Errorf("the blocks %v were taken twice", again)
	}
	m.w.Run(time.Minute)
	if last := m.TakeBlocks(nil); m.Running() || len(last) == 0 || p.FunctionOf(last[0]) != "main.race" {
		t.Errorf("the program has left the blocks %v, want those of main.race", last)
	}
}

func TestUsage(t *testing.T) {
	m := begin(t, loadGuest(t), "leak")
	measure := func() Usage {
		m.Collect()
		m.w.Run(10 * time.Millisecond)
		return m.Usage()
	}
	before := measure()
	m.w.Run(2 * time.Second)
	after := measure()
	if grown := (after.LiveHeap - before.LiveHeap + 1<<19) >> 20; before.Collections != 1 || grown != 2 ||
		after.Goroutines != before.Goroutines+2 {
		t.Errorf("%+v became %+v; want two more goroutines and megabytes", before, after)
	}
}

func TestPausesAtLocks(t *testing.T) {
	const until, seeds = 1100 * time.Millisecond, 200
	p := loadGuest(t)
	// count returns what the guest has counted in a branch.
	count := func(s *Snapshot, seed uint64) (string, []LockPause) {
		w, err := s.Branch(seed)
		if err != nil {
			t.Fatal(err)
		}
		defer w.Close()
		var log strings.Builder
		w.Log = &log
		w.Run(time.Minute)
		return log.String(), w.Machines[0].Paused()
	}
	// find returns the first seed with which the guest loses an update.
	find := func(strategy PauseStrategy, until time.Duration) (*Snapshot, uint64) {
		m := begin(t, p, "race")
		m.PauseAtLocks(Pauses{Strategy: strategy}, until)
		s, seed := m.w.Snapshot(), uint64(0)
		for ; seed < seeds; seed++ {
			if out, _ := count(s, seed); !strings.HasSuffix(out, " 10\n") {
				break
			}
		}
		return s, seed
	}
	if _, seed := find("", until); seed < seeds {
		t.Errorf("seed %d loses an update without pauses", seed)
	}
	if _, seed := find(Yield, time.Second); seed < seeds {
		t.Errorf("seed %d loses an update after the pauses have ended", seed)
	}
	for _, strategy := range PauseStrategies() {
		s, seed := find(strategy, until)
		out, pauses := count(s, seed)
		if again, _ := count(s, seed); seed == seeds || again != out || len(pauses) == 0 != (strategy == Yield) {
			t.Errorf("%s: seed %d prints %q, then %q, with the pauses %v", strategy, seed, out, again, pauses)
		}
		for _, pause := range pauses {
			if pause.At+pause.For > until || pause.Function != "main.(*counter).add" {
				t.Errorf("%s: a pause is %+v", strategy, pause)
			}
		}
	}
	if (Pauses{Strategy: "slow"}).Check() == nil {
		t.Error("an unknown strategy is accepted")
	}
}
