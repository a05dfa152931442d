package check_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
)

// watchedRun has these events, and all exits of three nodes.
func watchedRun(events ...[]history.Event) history.History {
	return history.History{Events: append(slices.Concat(events...),
		history.Event{At: 500 * sec, Kind: "node", Name: history.NodeWatched, Nodes: []string{"n1", "n2", "n3"}})}
}

// exitOfN1 happens at second 100.
func exitOfN1(x history.Exit) []history.Event {
	x.Node, x.At = "n1", 100*sec
	return []history.Event{x.Event()}
}

// injected is a fault between two seconds. One that ends at 0 is not healed.
func injected(name string, from, to int64, nodes ...string) []history.Event {
	events := []history.Event{{At: from * sec, Kind: "fault", Stage: history.StageDecided, Name: name, Nodes: nodes}}
	if to > 0 {
		events = append(events, history.Event{At: to * sec, Kind: "fault", Stage: history.StageHealed, Name: name})
	}
	return events
}

func TestExits(t *testing.T) {
	t.Parallel()
	type exit = history.Exit
	gaveUp := func(why string) []history.Event { return exitOfN1(exit{Code: 1, Said: "membershipd: " + why}) }
	crash := func(said string) []history.Event { return exitOfN1(exit{Code: 2, Panicked: true, Said: said}) }
	var (
		daemon, plain = check.Exits{Membershipd: true}, check.Exits{}
		exited        = fail(check.CodeExited)
		panicked      = fail(check.CodePanicked)

		wasAhead    = gaveUp("the clock is wrong: it was ahead of the others until now")
		clock, full = gaveUp("the clock is wrong: 1h ahead"), gaveUp("write 1.blk: no space left on device")
		hung        = exitOfN1(exit{Code: 137, Killed: true, Stops: 1, StopAt: 70 * sec})
		fullDisk    = injected("a disk-full[n1]", 90, 110, "n1")
		flip        = injected("a bit-flip(block 1 of BUS/ORDERS)[n1]", 10, 11, "n1")
		scrubbed    = gaveUp("scrub: the store is damaged, and the next start repairs it")
		threads     = injected("a out-of-threads[n1]", 90, 110, "n1")
		mayExit     = []history.Event{history.MayExitEvent("n1", 1, "no space")}
		noop        = injected("noop disk-full[n1]", 90, 110, "n1")
	)
	noop[0].Noop = true
	runTable(t, []tableCase{
		{"no exit", daemon, watchedRun(), pass},
		{"not watched", daemon, history.History{}, open(check.CodeNotWatched)},
		{"one node not watched", daemon, watchedRun([]history.Event{{Kind: "node", Name: "started", Nodes: []string{"n4"}}}),
			open(check.CodeNotWatched)},
		{"killed", daemon, watchedRun(exitOfN1(exit{Code: 137, Killed: true})), pass},
		{"ended by the machine", daemon, watchedRun(exitOfN1(exit{Machine: "full disk"})), open(check.CodeMachineFailed)},
		{"ended by the machine, and a crash", daemon, watchedRun(exitOfN1(exit{Machine: "full disk"}), crash("panic: x")),
			panicked},
		{"planned, on a bad machine", daemon, watchedRun(exitOfN1(exit{Stops: 1, Machine: "full disk"})), pass},
		{"killed by a stranger", daemon, watchedRun(exitOfN1(exit{Code: 137})), exited},
		{"ended just before the kill", daemon, watchedRun(exitOfN1(exit{Code: 1, Killed: true})), exited},
		{"panicked just before the kill", daemon, watchedRun(exitOfN1(exit{Code: 137, Killed: true, Panicked: true})),
			panicked},
		{"code 0", daemon, watchedRun(exitOfN1(exit{})), exited},
		{"stopped", daemon, watchedRun(exitOfN1(exit{Stops: 1})), pass},
		{"stopped with an error", daemon, watchedRun(exitOfN1(exit{Code: 1, Stops: 1})), exited},
		{"stopped twice", daemon, watchedRun(exitOfN1(exit{Code: 1, Stops: 2})), pass},
		{"an old release stopped", plain, watchedRun(exitOfN1(exit{Code: 1, Stops: 1})), pass},
		{"a fatal error at the stop", plain, watchedRun(exitOfN1(exit{Code: 1, Stops: 1, Said: "[FTL] no"})), exited},
		{"a panic at the stop", daemon, watchedRun(exitOfN1(exit{Code: 2, Stops: 1, Panicked: true})), panicked},

		{"hung", daemon, watchedRun(hung), fail(check.CodeHung)},
		{"killed early in a stop", daemon, watchedRun(exitOfN1(exit{Code: 137, Killed: true, Stops: 1, StopAt: 95 * sec})),
			pass},
		{"paused at the stop", daemon, watchedRun(hung, injected("a pause[n1]", 60, 0, "n1")), pass},
		{"paused before the stop", daemon, watchedRun(hung, injected("a pause[n1]", 60, 65, "n1")), fail(check.CodeHung)},
		{"another one paused", daemon, watchedRun(hung, injected("a pause[n2]", 60, 0, "n2")), fail(check.CodeHung)},

		{"a full disk", daemon, watchedRun(full, fullDisk), pass},
		{"a full disk without a fault", daemon, watchedRun(full), exited},
		{"a full disk that was not injected", daemon, watchedRun(full, noop), exited},
		{"a full disk elsewhere", daemon, watchedRun(full, injected("a disk-full[n2]", 90, 110, "n2")), exited},
		{"a full disk long ago", daemon, watchedRun(full, injected("a disk-full[n1]", 10, 20, "n1")), exited},
		{"a full disk later", daemon, watchedRun(full, injected("a disk-full[n1]", 101, 120, "n1")), exited},
		{"a full disk twice", daemon, watchedRun(full, fullDisk, injected("a disk-full[n1]", 200, 210, "n1")), pass},
		{"another error on a full disk", daemon, watchedRun(gaveUp("boom"), fullDisk), exited},
		{"a panic on a full disk", daemon, watchedRun(crash("panic: no space left on device"), fullDisk), panicked},

		{"a wrong clock", daemon, watchedRun(clock, injected("clock(2h0m0s)[n1]#1", 80, 95, "n1")), pass},
		{"a wrong clock, then paused", daemon, watchedRun(clock, injected("clock-back[n1]", 10, 20, "n1"),
			injected("pause[n1]", 15, 95, "n1")), pass},
		{"a wrong clock elsewhere", daemon, watchedRun(clock, injected("clock-back[n2]", 80, 0, "n2")), exited},
		{"ahead of a wrong clock", daemon, watchedRun(wasAhead, injected("clock-back[n2]", 80, 95, "n2")), exited},
		{"ahead of a wrong clock, with no third node", daemon, watchedRun(wasAhead,
			injected("clock-back[n2]", 80, 95, "n2"), injected("kill[n3]", 85, 95, "n3")), pass},
		{"outvoted by wrong clocks", daemon, watchedRun(clock, injected("clock-back[n2,n3]", 80, 0, "n2", "n3")), pass},
		{"a wrong clock on a full disk", daemon, watchedRun(clock, fullDisk), exited},

		{"damage", plain, watchedRun(gaveUp("corrupt"), flip), pass},
		{"damage that is found late", daemon, watchedRun(scrubbed, flip, []history.Event{converged("x", 50*sec)}), pass},
		{"a repair that does not help", daemon,
			watchedRun(scrubbed, scrubbed, flip, []history.Event{converged("x", 50*sec)}), exited},
		{"a false alarm of the scrub", daemon, watchedRun(scrubbed, injected("damage[n2]", 10, 11, "n2")), exited},
		{"damage that was repaired", plain, watchedRun(gaveUp("corrupt"), flip, []history.Event{converged("x", 50*sec)}),
			exited},
		{"no threads", plain, watchedRun(crash("fatal error: newosproc"), threads), pass},
		{"no threads without a fault", plain, watchedRun(crash("fatal error: newosproc")), panicked},
		{"a panic without threads", plain, watchedRun(crash("panic: boom"), threads), panicked},

		{"announced", daemon, watchedRun(mayExit, full), pass},
		{"announced once", daemon, watchedRun(mayExit, full, full), exited},
		{"announced with other words", daemon, watchedRun(mayExit, gaveUp("boom")), exited},
	})
}

func TestCausesOfExitsAreStable(t *testing.T) {
	t.Parallel()
	crash := func(node, said, frames string) []history.Event {
		return []history.Event{history.Exit{Node: node, At: sec, Code: 2, Panicked: true, Said: said, Frames: frames}.Event()}
	}
	h := watchedRun(exitOfN1(history.Exit{}),
		crash("n1", "panic: S-R3F-aBcDeFgH at 0xc000123 has 7", "server.apply (raft.go:1)\nserver.run (raft.go:9)"),
		crash("n2", "panic: S-R3F-Zyxwvuts at 0xc000fff has 12", "server.apply (raft.go:1)"),
		crash("n2", "panic: S-R3F-Zyxwvuts at 0xc000fff has 12", "server.store (filestore.go:5)"))
	var got []string
	for _, c := range (check.Exits{}).Causes(&h) {
		got = append(got, c.Sentence)
	}
	want := []string{
		`A server panicked: "panic: N at N has N" in server.apply (raft.go:1).`,
		`A server panicked: "panic: N at N has N" in server.store (filestore.go:5).`,
		"A server exited by itself with code 0.",
	}
	if !slices.Equal(got, want) {
		t.Errorf("the causes are %q, want %q", got, want)
	}
	r := check.Judge(check.Exits{}, &h)
	if !strings.HasPrefix(r.Reason, want[0]) || !strings.Contains(r.Reason, "0xc000123 has 7") ||
		!strings.Contains(r.Reason, "server.run (raft.go:9)") {
		t.Errorf("the reason does not quote the panic: %s", r.Reason)
	}
}

func TestExitsGoByTraits(t *testing.T) {
	const diskError, clockError = "write 1.blk: input/output error", "the clock is wrong"
	for _, c := range []struct {
		traits history.FaultTraits
		said   string
		want   check.Verdict
	}{
		{history.FaultFailsDisk, diskError, check.Pass},
		{history.FaultMovesClock, clockError, check.Pass},
		{history.FaultFailsDisk, clockError, check.Fail},
		{history.FaultMovesClock, diskError, check.Fail},
		{0, diskError, check.Fail},
	} {
		begins := history.Event{At: sec, Stage: history.StageDecided, Name: "x new[n1]", Nodes: []string{"n1"}}
		exit := history.Exit{Node: "n1", At: 2 * sec, Code: 1, Said: c.said}
		h := watchedRun([]history.Event{begins.OfFault("new", c.traits), exit.Event()})
		if r := check.Judge(check.Exits{Membershipd: true}, &h); r.Verdict != c.want {
			t.Errorf("%q with the traits %b: %s, want %s: %s", c.said, c.traits, r.Verdict, c.want, r.Reason)
		}
	}
}
