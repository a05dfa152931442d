package discover_test

import (
	"reflect"
	"testing"

	"github.com/unibus/unibus/scenarios/experiment"
)

func TestOnlyStreamsThatDoNotFitLoseReplicas(t *testing.T) {
	const streams = `[
  {"name": "ORDERS", "subjects": ["orders.>"], "num_replicas": 5, "max_age": 3600000000000, "retention": "workqueue"},
  {"name": "CARTS", "subjects": ["carts"], "storage": "memory", "num_replicas": 1},
  {"name": "LOG", "subjects": ["log"]},
  {"name": "PAIR", "subjects": ["pair"], "num_replicas": 2},
  {"stream_name": "ORDERS", "config": {"durable_name": "bill", "ack_policy": "explicit", "num_replicas": 5}}]`
	d := draftOf(t, "-- nats.conf --\njetstream {}\n-- streams.json --\n"+streams)
	compare(t, d, "says: ['3 replicas for the stream ORDERS in', 'later changes to streams.json']")

	want := must(experiment.ParseObjects("streams.json", []byte(streams)))
	want[0].StreamConfig.Replicas = 3
	want[4].ConsumerConfig.Replicas = 3
	got := must(experiment.Read("chaos.yaml")).Objects
	if len(got) != len(want) {
		t.Fatalf("the experiment has %d streams and consumers, want %d", len(got), len(want))
	}
	for i, o := range want {
		if !reflect.DeepEqual(got[i].StreamConfig, o.StreamConfig) {
			t.Errorf("got the stream %+v, want %+v", got[i].StreamConfig, o.StreamConfig)
		}
		if !reflect.DeepEqual(got[i].ConsumerConfig, o.ConsumerConfig) {
			t.Errorf("got the consumer %+v, want %+v", got[i].ConsumerConfig, o.ConsumerConfig)
		}
	}
}
