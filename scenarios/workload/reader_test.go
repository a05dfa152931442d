package workload_test

import (
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/scenarios/workload"
)

func TestConsumeSendsThePullsThatWereAskedFor(t *testing.T) {
	t.Parallel()
	ctx, b := newTestbed(t, 1)
	b.start(ctx, t)
	must := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	for want, w := range map[string]*workload.Consume{
		`{"batch":64,"expires":1000000000}`: {Stream: "A"},
		`{"batch":5,"no_wait":true}`:        {Stream: "B", Batch: 5, NoWait: true},
		`{"batch":3,"expires":1000000000}`:  {Stream: "C", Batch: 3, Takes: time.Millisecond},
	} {
		w.Consumer, w.Clients = "c", 1
		setUp(ctx, t, b, w)
		js := w.Members[0].JS
		must(js.CreateStream(ctx, jetstream.StreamConfig{Name: w.Stream}))
		consumer, err := js.CreateConsumer(ctx, w.Stream, jetstream.ConsumerConfig{Durable: "c"})
		must(consumer, err)
		pulls, err := js.Conn().SubscribeSync("$JS.API.CONSUMER.MSG.NEXT." + w.Stream + ".c")
		must(pulls, err)
		run(ctx, t, b, []workload.Workload{w}, func() {
			pull, err := pulls.NextMsgWithContext(ctx)
			if must(pull, err); string(pull.Data) != want {
				t.Errorf("the pull is %s, want %s", pull.Data, want)
			}
			const messages = 7 // they fill no whole number of batches
			for range messages {
				must(js.Publish(ctx, w.Stream, nil))
			}
			eventually(ctx, t, "all acks", func() bool {
				info, err := consumer.Info(ctx)
				return err == nil && info.AckFloor.Stream == messages
			})
		})
	}
}
