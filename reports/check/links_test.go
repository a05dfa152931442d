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

// The source of C reads S through the consumer c, whose acks the history does not have.
func TestSourceWithItsOwnConsumer(t *testing.T) {
	const van = `"ack_policy":"flow_control","deliver_subject":"road","deliver_policy":"all",`
	sourced := func(retention, consumer string, left []int, copied ...int) history.History {
		s := newStory(retention).holds(left...).
			stream("C", `"sources":[{"name":"S","consumer":{"name":"c","deliver_subject":"road"}}],`).
			holdsFrom1("C", "", copied...)
		s.streams[0].Consumers = []history.ConsumerState{{Name: "c", Config: object(van + consumer), AckFloor: 10}}
		s.streams[0].Use.Read = []string{"c"} // as releases up to 0.8.0 recorded it
		return s.end()
	}
	withSecondConsumer := func(h history.History) history.History {
		for i := range h.Events {
			if m, ok := h.Events[i].Metadata(); ok && m.Target == "S" {
				m.Consumers = append(m.Consumers, history.ConsumerState{Name: "idle", Config: consumerConfig(""), Idle: true})
				h.Events[i].Data = history.MetadataEvent("", m).Data
			}
		}
		return h
	}
	intact, copied := check.StreamAccounting{Target: "S", AsConfigured: true}, check.CatchUp{Target: "C"}
	all, odd := upTo(10), []int{1, 3, 5, 7, 9}
	runTable(t, []tableCase{
		{"its acks empty an interest stream", intact, sourced(isInterest, "", nil, all...), pass},
		{"and a work queue", intact, sourced(isQueue, "", nil, all...), pass},
		{"but not a stream with limits", intact, sourced("", "", nil, all...), fail(check.CodeAckedMissing)},
		{"another consumer still needs the messages", intact, withSecondConsumer(sourced(isInterest, "", nil, all...)),
			fail(check.CodeAckedMissing)},
		{"a work queue keeps what the consumer does not select", intact, sourced(isQueue, onlyOdd, nil, odd...),
			fail(check.CodeAckedMissing)},

		{"everything arrives", copied, sourced(isInterest, "", nil, all...), pass},
		{"a message is in neither stream", copied, sourced(isInterest, "", nil, upTo(10, 4)...), fail(check.CodeSkipped)},
		{"the consumer has a filter", copied, sourced("", onlyOdd, all, odd...), pass},
		{"a selected message is missing", copied, sourced("", onlyOdd, all, 1, 3, 7, 9), fail(check.CodeSkipped)},
		{"the consumer starts later", copied,
			sourced("", `"deliver_policy":"by_start_sequence","opt_start_seq":8,`, all, 8, 9, 10), pass},
	})
}
