package monitor

import (
	"errors"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
)

// refusal has a consumer that its work queue refused at second 10, and the unfiltered one on another node.
func refusal() (refused, unfiltered seam.Asset) {
	refused, unfiltered = stream("JOBS", three...), stream("JOBS", "n2")
	refused.ConsumerName, refused.Consumer = "mail", &server.ConsumerConfig{FilterSubject: "jobs.mail"}
	refused.Created, refused.Err = start.Add(10*time.Second), server.NewJSConsumerWQConsumerNotUniqueError()
	unfiltered.ConsumerName, unfiltered.Consumer = "all", &server.ConsumerConfig{}
	return refused, unfiltered
}

func TestOnlyANewRefusedConsumerIsWithdrawn(t *testing.T) {
	notAssigned := server.NewJSClusterNotAssignedError()
	for name, tc := range map[string]struct {
		change func(w *world)
		want   int
	}{
		"refused":                   {func(*world) {}, 1},
		"only on the meta leader":   {func(w *world) { w.assets[0].Err, w.assets[0].Peers = notAssigned, three[:1] }, 1},
		"others may have a replica": {func(w *world) { w.assets[0].Err = notAssigned }, 0},
		"another error":             {func(w *world) { w.assets[0].Err = errors.New("disk") }, 0},
		"older":                     {func(w *world) { w.assets[0].Created = start.Add(time.Second) }, 0},
		"on other nodes":            {func(w *world) { w.assets[0].Peers = three[1:] }, 0},
		"it runs":                   {func(w *world) { w.replica = at(9, 9) }, 0},
		"the other has a filter":    {func(w *world) { w.assets[1].Consumer.FilterSubject = "jobs.sms" }, 0},
		"the other feeds a source":  {func(w *world) { w.assets[1].Consumer.Sourcing = true }, 0},
		"the other is elsewhere":    {func(w *world) { w.assets[1].Stream = "ORDERS" }, 0},
	} {
		w, look := newWorld(refusal())
		w.replica = seam.ReplicaStatus{}
		tc.change(w)
		if look(11); w.withdrawals != tc.want {
			t.Errorf("%s: %d withdrawals, want %d", name, w.withdrawals, tc.want)
		}
	}
}

func TestANodeThatHasJustStartedWithdrawsToo(t *testing.T) {
	w, look := newWorld(refusal())
	w.replica, w.assets[0].Created = seam.ReplicaStatus{}, start.Add(-time.Second)
	if look(1); w.withdrawals != 1 {
		t.Errorf("%d withdrawals", w.withdrawals)
	}
}

func TestARefusedConsumerCountsOnlyIfItStays(t *testing.T) {
	w, look := newWorld(refusal())
	w.replica = seam.ReplicaStatus{}
	if d := look(11); d.Behind.Count != 0 {
		t.Errorf("a client's mistake makes the node unhealthy: %+v", d.Behind)
	}
	if d := look(60); d.Behind.Count != 1 || w.withdrawals != 2 {
		t.Errorf("after %d withdrawals without effect: %+v", w.withdrawals, d.Behind)
	}
}
