package tap_test

import (
	"fmt"
	"strconv"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/internal/app/tap"
)

func TestABatchIsRecordedWithTheOutcomeOfItsCommit(t *testing.T) {
	s, js, direct := withOrders(t)
	config := direct.CachedInfo().Config
	config.AllowAtomicPublish = true
	must(js.UpdateStream(s.ctx, config))
	recorded := 1
	// send publishes a batch of two. The commit is its second message, or a third that only ends the batch.
	send := func(id, commit string, first nats.Header) {
		messages := []nats.Header{first, {}}
		if commit == "eob" {
			messages = append(messages, nats.Header{})
		}
		for i, header := range messages {
			m := &nats.Msg{Subject: "orders.2", Data: []byte(id + strconv.Itoa(i)), Header: header}
			header.Set("Nats-Batch-Id", id)
			header.Set("Nats-Batch-Sequence", strconv.Itoa(i+1))
			if i == len(messages)-1 && commit != "" {
				header.Set("Nats-Batch-Commit", commit)
				m.Reply = nats.NewInbox()
				must(js.Conn().SubscribeSync(m.Reply))
			}
			s.ok(js.Conn().PublishMsg(m))
		}
	}
	expect := func(want ...string) {
		t.Helper()
		for _, want := range want {
			recorded++
			x := s.nth(recorded, history.AppPublish)
			got := fmt.Sprintf("%s #%d %s %v %s", x.Stream, x.Seq, x.Outcome, x.Conditional, x.Fault)
			if got != want || !x.Reply {
				t.Errorf("record %d is %q, want %q", recorded, got, want)
			}
		}
	}
	send("discarded", "", nats.Header{})
	send("a", "1", nats.Header{})
	expect("ORDERS #2 ok false ", "ORDERS #3 ok false ")
	send("b", "eob", nats.Header{})
	expect("ORDERS #4 ok false ", "ORDERS #5 ok false ")
	send("c", "1", nats.Header{jetstream.ExpectedLastSeqHeader: {"1"}})
	expect("ORDERS #0 failed true ", "ORDERS #0 failed true ")
	s.tap.ArmFault(s.ctx, tap.DropPublishAck, s.in)
	send("d", "1", nats.Header{})
	expect("ORDERS #6 ok false drop-publish-ack", "ORDERS #7 ok false drop-publish-ack")
}
