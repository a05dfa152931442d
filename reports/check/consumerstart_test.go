package check_test

import (
	"testing"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
)

func TestALateConsumerOwesItsBacklog(t *testing.T) {
	t.Parallel()
	late := func(config string, ns ...int) history.History {
		s := newStory(`"num_replicas":1,`).consumer("").holds(upTo(10)...).fault("create", 19*sec)
		s.streams[0].Consumers = nil
		s.change(20, history.Change{Kind: history.ChangeCreated, Consumer: "c", After: consumerConfig(config)})
		for _, n := range ns {
			s.deliver(n, 21*sec+int64(n)*ms, 1)
		}
		return s.end(configured(config))
	}
	const perSubject, last = `"deliver_policy":"last_per_subject",`, `"deliver_policy":"last",`
	const bySequence = `"deliver_policy":"by_start_sequence","opt_start_seq":9,`
	const byTime = `"deliver_policy":"by_start_time","opt_start_time":"0001-01-01T00:00:07.5Z",`
	c, missing := check.ConsumerDelivery{Target: "S", Consumer: "c"}, fail(check.CodeNotDelivered)
	runTable(t, []tableCase{
		{"each subject", c, late(perSubject, 9, 10), pass},
		{"not each", c, late(perSubject, 10), missing},
		{"the last", c, late(last, 10), pass},
		{"the last of a filter", c, late(last+onlyOdd, 9), pass},
		{"not that", c, late(last + onlyOdd), missing},
		{"from a sequence", c, late(bySequence, 9, 10), pass},
		{"behind it", c, late(bySequence, 10), missing},
		{"from a time", c, late(byTime, 8, 9, 10), pass},
		{"after it", c, late(byTime, 10), missing},
		{"only new ones", c, late(`"deliver_policy":"new",`), open(check.CodeNotPromised)},
	})
}

func TestAConsumerThatIsDeclaredAgainStillOwes(t *testing.T) {
	t.Parallel()
	skips4 := func(config string, deletedAt int64) history.History {
		config += `"durable_name":"c",`
		s := newStory("").byApplication().holds(upTo(10)...)
		for i := range s.h.Items {
			s.h.Items[i].Value = history.AppValue("S", s.h.Items[i].Seq, 0)
		}
		saw := func(c history.Change, to int64) {
			c.Stream, c.To, c.Seen = "S", to, true
			s.traffic(to, history.Traffic{Kind: history.AppChange, Change: &c})
		}
		saw(edited("c", consumerConfig(config)), ms)
		saw(consumerDeleted(), deletedAt)
		saw(edited("c", consumerConfig(config)), 50*sec)
		for _, n := range upTo(10, 4) {
			s.traffic(11*sec, history.Traffic{Kind: history.AppAck, Seq: uint64(n), Text: history.SaidAck})
		}
		return s.end(configured(config), func(m *history.Metadata) { m.Consumers[0].AckFloor = 10 })
	}
	c := check.ConsumerDelivery{Target: "S", Consumer: "c"}
	runTable(t, []tableCase{
		{"another time of creation", c, skips4("", 50*sec), fail(check.CodeNotDelivered)},
		{"a client deleted it", c, skips4("", 40*sec), pass},
		{"it may have expired", c, skips4(`"inactive_threshold":5000000000,`, 50*sec), pass},
		{"in memory", c, skips4(`"mem_storage":true,`, 50*sec), pass},
	})
}
