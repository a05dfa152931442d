package clock

import (
	"testing"
	"time"
)

func TestDoubt(t *testing.T) {
	t.Parallel()
	type event func(*doubt)
	answers := func(by ...time.Duration) (offsets []offset) {
		for _, b := range by {
			offsets = append(offsets, offset{node: "peer", ready: true, by: b})
		}
		return offsets
	}
	heard := func(by ...time.Duration) event { return func(d *doubt) { d.begin()(answers(by...)) } }
	jump, silence := (*doubt).jumped, heard()
	jumpWhileAsking := func(d *doubt) {
		compared := d.begin()
		d.jumped()
		compared(answers(0))
	}
	for name, c := range map[string]struct {
		events []event
		want   bool
	}{
		"all agree":                          {[]event{heard(0, 0)}, false},
		"ahead of the only peer":             {[]event{heard(time.Hour)}, true},
		"behind the only peer":               {[]event{heard(-time.Hour)}, false},
		"ahead of one, and another agrees":   {[]event{heard(time.Hour, 0)}, false},
		"the peer that disagreed has gone":   {[]event{heard(time.Hour), silence, silence, silence, silence}, true},
		"a third node settles the dispute":   {[]event{heard(time.Hour), heard(time.Hour, 0)}, false},
		"a jump that nobody has examined":    {[]event{jump}, true},
		"a jump with which a peer agrees":    {[]event{jump, heard(0)}, false},
		"a jump after the question":          {[]event{jumpWhileAsking}, true},
		"a jump, and one answer is missed":   {[]event{silence, silence, jump, silence}, true},
		"a jump on a node that hears nobody": {[]event{jump, silence, silence, silence}, false},
	} {
		var d doubt
		for _, e := range c.events {
			e(&d)
		}
		if d.holds() != c.want {
			t.Errorf("%s: expiry is suspended: %t, want %t", name, d.holds(), c.want)
		}
	}
}
