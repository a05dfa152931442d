package text_test

import (
	"testing"

	"github.com/unibus/unibus/reports/text"
)

func TestWordsAgreeWithTheirNumber(t *testing.T) {
	const lost = "acked {key|keys} of KV {is|are} lost"
	const stalled = "{time|times} {a write|writes} stalled"
	const twice = "%s got %d {job|jobs} in %.1f s (100%%), and %d {was|were} late"
	for _, c := range []struct{ got, want string }{
		{text.Count(0, lost), "0 acked keys of KV are lost"},
		{text.Count(1, lost), "1 acked key of KV is lost"},
		{text.Count(11, lost), "11 acked keys of KV are lost"},
		{text.CountOf(1, 1, lost), "1 of 1 acked key of KV is lost"},
		{text.CountOf(1, 5, lost), "1 of 5 acked keys of KV is lost"},
		{text.CountOf(2, 5, lost), "2 of 5 acked keys of KV are lost"},
		{text.CountOf(1, 5, "failed"), "1 of 5 failed"},
		{text.CountSentence(1, 0, lost), "1 acked key of KV is lost."},
		{text.CountSentence(1, 5, lost), "1 of 5 acked keys of KV is lost."},
		{text.CountSentence(1, 0, stalled), "Once, a write stalled."},
		{text.CountSentence(1, 1, stalled), "Once, a write stalled."},
		{text.CountSentence(1, 4, stalled), "1 of 4 times a write stalled."},
		{text.CountSentence(2, 0, stalled), "2 times writes stalled."},
		{text.Sprintf(twice, "w1", 1, 2.0, 0), "w1 got 1 job in 2.0 s (100%), and 0 were late"},
		{text.Sprintf(twice, "w1", int64(2), 1.0, uint64(1)), "w1 got 2 jobs in 1.0 s (100%), and 1 was late"},
		{text.Sprintf("{The|All} %d {ack is|acks are} right", 1), "The 1 ack is right"},
		{text.Sprintf("%d {key|keys}: %s", 1, "{a|b}"), "1 key: {a|b}"},
		{text.Sprintf("%s has {a key|keys}", "KV"), "KV has keys"},
	} {
		if c.got != c.want {
			t.Errorf("got %q, want %q", c.got, c.want)
		}
	}
}
