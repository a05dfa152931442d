package membershipd

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
)

// nats-server keeps the assignment of a filtered consumer that it refuses beside an unfiltered one.
func TestRefusedConsumerLeavesNothingBehind(t *testing.T) {
	if testing.Short() {
		t.Skip("starts a cluster")
	}
	t.Parallel()
	c := newInProcess(t, func(*Config) {})
	c.startAll()
	ctx := servertest.Context(t)
	js := NewPatientJetStream(t, c.nodes[0].running.Load().Bus)
	for _, replicas := range []int{1, 3} {
		name := fmt.Sprint("JOBS", replicas)
		_, err := js.CreateStream(ctx, jetstream.StreamConfig{Name: name, Subjects: []string{name + ".*"},
			Retention: jetstream.WorkQueuePolicy, Replicas: replicas})
		if err != nil {
			t.Fatal(err)
		}
		if _, err := js.CreateConsumer(ctx, name, jetstream.ConsumerConfig{Durable: "all"}); err != nil {
			t.Fatal(err)
		}
		_, err = js.CreateConsumer(ctx, name, jetstream.ConsumerConfig{Durable: "mail", FilterSubject: name + ".mail"})
		if err == nil || !strings.Contains(err.Error(), "not unique") {
			t.Fatalf("the second consumer of %s: %v", name, err)
		}
	}
	untilTrue(t, "all nodes are healthy, and know only the unfiltered consumers", func() bool {
		return !slices.ContainsFunc(c.nodes[:], func(d *testNode) bool {
			s := d.reporter.freshStatus()
			return !s.Ready || s.Data.Consumers != 2
		})
	})
}
