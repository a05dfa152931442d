package check_test

import (
	"testing"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
)

func TestADefaultEqualsAnAbsentSetting(t *testing.T) {
	t.Parallel()
	const usual = `{"compression":"none","max_msgs":-1,"consumer_limits":{}}`
	kinds := []history.ChangeKind{history.ChangeEdited, history.ChangeMoved, history.ChangeCreated, history.ChangeRestored}
	for _, c := range []struct{ name, given, got, differs string }{
		{"an old server", `{"description":"d"}`, `{"description":"d","compression":"none","max_msgs":-1}`, ""},
		{"a new server", `{"persist_mode":"default","future":1,"metadata":{"a":"b"}}`, usual, ""},
		{"an upgrade", "", `{"max_msgs_per_subject":-1}`, ""},
		{"an upgrade that sets a limit", "", `{"max_msgs":3}`, "max_msgs is 3 instead of -1"},
		{"compression comes", `{}`, `{"compression":"s2"}`, `compression is "s2" instead of "none"`},
		{"compression goes", `{"compression":"s2"}`, usual, `compression is "none" instead of "s2"`},
		{"the default of another setting", `{"description":"none"}`, usual, `description is unset instead of "none"`},
		{"two of three", `{"subjects":["a.>"],"max_age":5,"sealed":true}`, `{"subjects":["a"],"sealed":true}`,
			`max_age is unset instead of 5; subjects is ["a"] instead of ["a.>"]`},
	} {
		for _, kind := range kinds {
			h := events(redescribed("before", 1, func(m *history.Metadata) { m.Config = usual }),
				redescribed("after", 9, func(m *history.Metadata) { m.Config = c.got }))
			if c.given != "" {
				h.Events = append(h.Events,
					history.Change{Kind: kind, Stream: "ORDERS", From: 2, To: 3, Seen: true, After: c.given}.Event())
			} else {
				h.Events = append(h.Events, history.Event{At: 2, Name: "upgrade[n1]"}.OfFault("upgrade", 0))
			}
			r := check.Judge(check.StreamMetadata{Target: "ORDERS"}, &h)
			right := r.Verdict == check.Pass
			if c.differs != "" {
				right = r.Code == check.CodeConfigChanged && r.Witnesses[0].Text == "after: in ORDERS, "+c.differs
			}
			if !right {
				t.Errorf("%s, %s: got %+v, want the differences %q", c.name, kind, r, c.differs)
			}
		}
	}
}

func TestAConsumersDefaultEqualsAnAbsentSetting(t *testing.T) {
	t.Parallel()
	endsWith := func(config string) check.Result {
		h := newStory("").consumer("", upTo(10)...).holds(upTo(10)...).end(configured(config))
		return check.Judge(check.ConsumerDelivery{Target: "S", Consumer: "c"}, &h)
	}
	if r := endsWith(`"max_deliver":-1,"deliver_policy":"all",`); r.Verdict != check.Pass {
		t.Errorf("with the defaults: %+v", r)
	}
	r := endsWith(`"max_deliver":3,`)
	if r.Code != check.CodeConfigChanged || r.Witnesses[0].Text != "max_deliver is 3 instead of -1" {
		t.Errorf("with a limit: %+v", r)
	}
}
