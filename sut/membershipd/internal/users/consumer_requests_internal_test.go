package users

import (
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
)

func TestUpdatesThatKeepDeliveries(t *testing.T) {
	type config = server.ConsumerConfig
	for name, c := range map[string]struct {
		old, next config
		keeps     bool
	}{
		"defaults":       {config{MaxDeliver: -1}, config{}, true},
		"tuning":         {config{}, config{AckWait: time.Minute, MaxAckPending: 5}, true},
		"filter":         {config{}, config{FilterSubject: "a"}, false},
		"filter as list": {config{FilterSubject: "a"}, config{FilterSubjects: []string{"a"}}, true},
		"headers only":   {config{}, config{HeadersOnly: true}, false},
		"more attempts":  {config{MaxDeliver: 3}, config{MaxDeliver: 5}, true},
		"fewer attempts": {config{MaxDeliver: -1}, config{MaxDeliver: 5}, false},
		"one replica":    {config{}, config{Replicas: 1}, false},
		"ephemeral":      {config{Durable: "c"}, config{Name: "c"}, false},
		"threshold":      {config{Durable: "c"}, config{Durable: "c", InactiveThreshold: time.Hour}, false},
		"no threshold":   {config{Durable: "c", InactiveThreshold: time.Hour}, config{Durable: "c"}, true},
		"five seconds":   {config{InactiveThreshold: time.Hour}, config{}, false},
		"diverted":       {config{DeliverSubject: "a"}, config{DeliverSubject: "b"}, false},
		"moved":          {config{DeliverSubject: "_INBOX.a"}, config{DeliverSubject: "_INBOX_app.-.b"}, true},
	} {
		if got := keepsDeliveries(&c.old, &c.next); got != c.keeps {
			t.Errorf("%s: keepsDeliveries is %t", name, got)
		}
	}
}

func TestCreatorsAreRecordedOnceAllNodesAreUpgraded(t *testing.T) {
	a := newAppliedRevisions()
	a.onAnnouncement("n1", []byte(`{"node":"n2","grants":true}`))
	if !a.anyIgnoresCreators() {
		t.Error("a node of release 0.8.0 is overlooked")
	}
	a.onAnnouncement("n1", []byte(`{"node":"n2","grants":true,"creators":true}`))
	a.nodes["removed"] = nodeApplied{ignoresCreators: true, announcedAt: time.Now().Add(-time.Minute)}
	if a.anyIgnoresCreators() {
		t.Error("an upgraded or a removed node keeps the check off")
	}
}
