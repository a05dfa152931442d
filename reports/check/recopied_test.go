package check_test

import (
	"testing"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
)

func TestOnceHoldsOverTheWholeRecord(t *testing.T) {
	t.Parallel()
	const source = `"sources":[{"name":"S"}],`
	ofCopy := func(second int64, c history.Change) history.Event {
		c.Stream, c.From, c.To, c.Seen = "C", second*sec, second*sec+ms, true
		return c.Event()
	}
	behind10 := func(_, n int) history.Item { return history.Item{Seq: uint64(10 + n), Key: subjectOf(n)} }
	again := func(config string, traits history.FaultTraits, changes ...history.Change) history.History {
		s := newStory("").holds(upTo(10)...).stream("C", source+config).readBack("C", upTo(10), behind10).last(20)
		s.readsCopy(history.Op{Kind: history.Get}, 15*sec, 10).fault("it", 30*sec)
		s.h.Events[0] = s.h.Events[0].OfFault("it", history.FaultEndsProcess|traits)
		for i, c := range append([]history.Change{purgedTo(10)}, changes...) {
			s.event(0, ofCopy(20+int64(i), c))
		}
		return s.end()
	}
	c, twice := check.CatchUp{Target: "C"}, fail(check.CodeDuplicated)
	killed := again("", history.FaultKills)
	if r := check.Judge(c, &killed); r.Verdict != check.Pass || len(r.Warnings) != 1 {
		t.Errorf("after a kill: %+v, want a warning", r)
	}
	runTable(t, []tableCase{
		{"after a restart", c, again("", 0), twice},
		{"another setting was edited", c, again("", 0, edited("", object(source+`"max_msgs":99,`))), twice},
		{"in memory", c, again(`"storage":"memory",`, 0), pass},
		{"the source was added again", c, again("", 0, edited("", object("")), edited("", object(source))), pass},
		{"its start was edited", c, again("", 0, edited("", object(`"sources":[{"name":"S","opt_start_seq":1}],`))), pass},
		{"the copy was created again", c, again("", 0, history.Change{Kind: history.ChangeDeleted},
			history.Change{Kind: history.ChangeCreated, After: object(source)}), pass},
		{"a published one returns", check.StreamAccounting{Target: "S", AsConfigured: true},
			newStory("").change(20, purgedTo(10)).readBack("S", upTo(10), behind10).last(20).end(), twice},
	})
}
