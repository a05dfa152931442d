package check_test

import (
	"testing"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
)

// followed is a stream that still has the sequences 3 to 6, and a client that received some.
func followed(received ...uint64) history.History {
	h := history.History{Ops: ops(pub("x", 1)), Drains: []history.Drain{{Target: "C", Complete: true, Items: 4}}}
	for seq := uint64(3); seq <= 6; seq++ {
		h.Items = append(h.Items, history.Item{Target: "C", Seq: seq, Key: "a"})
	}
	for _, seq := range received {
		h.Deliveries = append(h.Deliveries, history.Delivery{Client: "o", Kind: "ordered", Target: "C", Key: "a", Seq: seq})
	}
	return h
}

func (example) Followed() (check.Checker, history.History) {
	return check.Followed{Target: "C", MinClients: 1}, followed(1, 3, 4, 5, 6)
}

func TestFollowed(t *testing.T) {
	t.Parallel()
	c := check.Followed{Target: "C", MinClients: 1}
	grown := followed(3, 4)
	grown.Events = []history.Event{{Kind: "note", Name: check.FollowedTo("C"), Data: map[string]any{"last": 4.0}}}
	other := followed(3, 4, 5, 6)
	other.Items[0].Value = "x"
	runTable(t, []tableCase{
		{"removed ones came or not", c, followed(1, 3, 4, 5, 6), pass},
		{"the stream grew after the consumers ended", c, grown, pass},
		{"skipped", c, followed(3, 5, 6), fail(check.CodeSkipped)},
		{"behind", c, followed(3, 4), fail(check.CodeBehind)},
		{"silent", c, followed(), fail(check.CodeBehind)},
		{"back", c, followed(2, 1, 3, 4, 5, 6), fail(check.CodeOutOfOrder)},
		{"another message", c, other, fail(check.CodeDelivDiffers)},
	})
}

// The stream has 3 to 6, with the subjects b, a, a and b. The consumer was created when it ended with 5.
func TestFollowedByItsSettings(t *testing.T) {
	t.Parallel()
	subjects := map[uint64]string{3: "b", 4: "a", 5: "a", 6: "b"}
	for config, right := range map[string]int{ // a bit for each sequence
		`"filter_subjects":["a"]`:                                0b0110,
		`"deliver_policy":"new"`:                                 0b0001,
		`"deliver_policy":"last"`:                                0b0011,
		`"deliver_policy":"last_per_subject"`:                    0b1011,
		`"deliver_policy":"by_start_sequence","opt_start_seq":4`: 0b0111,
	} {
		for got := range 16 {
			h := followed()
			h.Events = []history.Event{{Kind: history.ConsumerBegan, Name: "own", Detail: "o",
				Data: map[string]any{"before": 5.0, "after": 5.0}}}
			for i, it := range h.Items {
				h.Items[i].Key = subjects[it.Seq]
				if got&(0b1000>>i) != 0 {
					h.Deliveries = append(h.Deliveries,
						history.Delivery{Client: "o", Kind: "own", Target: "C", Key: subjects[it.Seq], Seq: it.Seq})
				}
			}
			r := check.Judge(check.Followed{Target: "C", Kind: "own", Config: "{" + config + "}"}, &h)
			if (r.Verdict == check.Pass) != (got == right) || r.Verdict == check.Inconclusive {
				t.Errorf("%s with the deliveries %04b: %v: %s", config, got, r.Verdict, r.Reason)
			}
		}
	}
}
