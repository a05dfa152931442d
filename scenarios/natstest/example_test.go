package natstest_test

import (
	"context"
	"crypto/rand"
	"fmt"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/scenarios/natstest"
)

// The leader of a stream is killed while a program publishes to it.
func Example() {
	test(func(t testing.TB) { // func TestOrders(t *testing.T) {
		c := natstest.Start(t, natstest.Options{})
		js := c.JetStream()
		createOrders(t, js)
		publish(t, js, 100)
		c.Kill(c.Leader("ORDERS"))
		fmt.Println("published without the leader:", publish(t, js, 100))
		c.Verify() // the killed server returns, and no acknowledged message is lost
	})
	// Output:
	// published without the leader: 100
	// PASS
}

// A rolling restart of servers with your own configuration, such as accounts and limits.
func ExampleCluster_Restart() {
	test(func(t testing.TB) {
		c := natstest.Start(t, natstest.Options{Config: "testdata/nats.conf"})
		js := c.JetStream()
		createOrders(t, js)
		published := make(chan int)
		go func() { published <- publish(t, js, 500) }()
		c.Restart()
		fmt.Println("published meanwhile:", <-published)
		c.Verify()
	})
	// Output:
	// published meanwhile: 500
	// PASS
}

// Verify also finds messages that a program has missed, if it reports what it receives.
func ExampleCluster_Received() {
	test(func(t testing.TB) {
		c := natstest.Start(t, natstest.Options{})
		js := c.JetStream()
		createOrders(t, js)
		consumer, err := js.CreateConsumer(t.Context(), "ORDERS", jetstream.ConsumerConfig{Durable: "billing"})
		if err != nil {
			t.Fatal(err)
		}
		billing, err := consumer.Consume(func(m jetstream.Msg) {
			c.Received(m)
			_ = m.Ack() // the server repeats a message whose ack was lost
		})
		if err != nil {
			t.Fatal(err)
		}
		defer billing.Stop()
		publish(t, js, 100)
		c.Inject(faults.Stop(), c.Leader("ORDERS")) // package faults has more
		publish(t, js, 100)
		c.Verify()
	})
	// Output:
	// PASS
}

// test stands for 'go test', because examples have no testing.T.
func test(f func(t testing.TB)) {
	result := testing.Benchmark(func(b *testing.B) {
		if b.N == 1 { // the first run
			f(printing{b})
		}
	})
	if result.N > 0 {
		fmt.Println("PASS")
	}
}

// printing shows why an example fails. A benchmark would drop that.
type printing struct{ testing.TB }

func (p printing) Error(args ...any)                 { fmt.Println(args...); p.Fail() }
func (p printing) Fatal(args ...any)                 { fmt.Println(args...); p.FailNow() }
func (p printing) Errorf(format string, args ...any) { p.Error(fmt.Sprintf(format, args...)) }
func (p printing) Fatalf(format string, args ...any) { p.Fatal(fmt.Sprintf(format, args...)) }

func createOrders(t testing.TB, js jetstream.JetStream) {
	_, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "ORDERS", Subjects: []string{"orders.*"},
		Replicas: 3})
	if err != nil {
		t.Fatal(err)
	}
}

// publish repeats each order until it is acknowledged, as long as the test runs.
func publish(t testing.TB, js jetstream.JetStream, n int) (acked int) {
	batch := rand.Text()
	for acked < n {
		order := fmt.Sprint(batch, "-", acked)
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		_, err := js.Publish(ctx, "orders.new", []byte(order), jetstream.WithMsgID(order))
		cancel()
		if err == nil {
			acked++
		} else if t.Context().Err() != nil {
			t.Fatal(err)
		}
	}
	return acked
}
