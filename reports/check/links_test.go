package check_test

import (
	"testing"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
)

func TestAddedSourceCopiesFromItsStart(t *testing.T) {
	added := func(source string, copied ...int) history.History {
		s := newStory("").holds(upTo(10)...).stream("C", "").holdsFrom1("C", "", copied...)
		edit := history.Change{Kind: history.ChangeEdited, Stream: "C", From: 5*sec + 100*ms, To: 5*sec + 200*ms,
			Seen: true, After: object(`"sources":[{` + source + `"name":"S"}],`)}
		s.h.Events = append(s.h.Events, edit.Event())
		return s.end()
	}
	const start = `"opt_start_seq":2,`
	c := check.CatchUp{Target: "C"}
	runTable(t, []tableCase{
		{"with the backlog", c, added(start, upTo(10, 1)...), pass},
		{"without it", c, added(start, 6, 7, 8, 9, 10), fail(check.CodeSkipped)},
		{"without a start the server may begin later", c, added("", 6, 7, 8, 9, 10), pass},
	})
}
