package backupmodel

import (
	"slices"
	"testing"
)

// at returns r with an outcome. Unless the outcome is unknown, the request takes five time units.
func (r request) at(start instant, o outcome) request {
	r.start, r.end, r.outcome = start, start+5, o
	if o == unknown {
		r.end = never
	}
	return r
}

func TestCheck(t *testing.T) {
	put := func(value string) request { return request{target: "k", value: value, aliases: []string{"subject"}} }
	a, b, c := put("a"), put("b"), put("c")
	purge := request{action: erase, target: "subject"}
	acked := request{action: ack, target: "k"}
	none, hasA, hasB := contents{}, contents{"k": "a"}, contents{"k": "b"}
	during := period{100, 200}
	restored := func(h ...request) history { return history(h).restoredFrom(history{a}, 10, changeover{30, 60}) }
	overwritten := history{a.at(0, confirmed), b.at(10, confirmed), c.at(20, confirmed)}.withRevisions(2)

	for _, test := range []struct {
		name     string
		history  history
		accepted []contents
		rejected contents
		want     problem
	}{
		{"confirmed write", history{a.at(0, confirmed)}, []contents{hasA}, none, lost},
		{"refused write", history{a.at(0, refused)}, []contents{none}, hasA, wrongValue},
		{"unanswered write", history{a.at(0, unknown)}, []contents{none, hasA}, hasB, wrongValue},
		{"item that nobody wrote", nil, []contents{none}, hasA, wrongValue},
		{"overwritten before", history{a.at(0, confirmed), b.at(10, confirmed)}, []contents{hasB}, hasA, wrongValue},
		{"overwritten during", history{a.at(0, confirmed), b.at(150, confirmed)}, []contents{hasA, hasB}, none, lost},
		{"overwritten after", history{a.at(0, confirmed), b.at(210, confirmed)}, []contents{hasA}, hasB, wrongValue},
		{"concurrent writes", history{a.at(0, confirmed), b.at(2, confirmed)}, []contents{hasA, hasB}, none, lost},
		{"write that arrives late", history{a.at(0, unknown), b.at(10, confirmed)}, []contents{hasA, hasB}, none, lost},
		{"confirmed purge", history{a.at(0, confirmed), purge.at(10, confirmed)}, []contents{none}, hasA, resurrected},
		{"refused purge", history{a.at(0, confirmed), purge.at(10, refused)}, []contents{hasA}, none, lost},
		{"purge before the write", history{purge.at(0, confirmed), a.at(10, confirmed)}, []contents{hasA}, none, lost},
		{"unanswered purge", history{a.at(0, confirmed), purge.at(10, unknown)}, []contents{none, hasA}, hasB, wrongValue},
		{"write to the old stream", restored(b.at(10, confirmed)), []contents{hasA}, hasB, wrongValue},
		{"purge of the old stream", restored(purge.at(10, confirmed)), []contents{hasA}, none, lost},
		{"ack during the backup", restored(acked.at(5, confirmed)), []contents{none, hasA}, hasB, wrongValue},
		{"ack after the backup", restored(acked.at(15, confirmed)), []contents{hasA}, none, lost},
		{"write during the changeover", restored(b.at(40, confirmed)), []contents{hasA, hasB}, none, lost},
		{"write to the restored stream", restored(b.at(70, confirmed)), []contents{hasB}, hasA, wrongValue},
		{"purge of the restored stream", restored(purge.at(70, confirmed)), []contents{none}, hasA, resurrected},
		{"history of a key", overwritten, []contents{{"k": "c", revision(b): "b", revision(c): "c"}},
			contents{"k": "c", revision(c): "c"}, lost},
	} {
		t.Run(test.name, func(t *testing.T) {
			for _, accepted := range test.accepted {
				if got := check(test.history, during, accepted); len(got) > 0 {
					t.Errorf("%v is rejected: %v", accepted, got)
				}
				if got := check(test.history, during, test.rejected, accepted); len(got) > 0 {
					t.Errorf("%v is rejected as the second of two copies: %v", accepted, got)
				}
			}
			var got []problem
			for _, v := range check(test.history, during, test.rejected) {
				got = append(got, v.problem)
			}
			if !slices.Equal(got, []problem{test.want}) {
				t.Errorf("%v has the problems %q, want %q", test.rejected, got, test.want)
			}
		})
	}
}
