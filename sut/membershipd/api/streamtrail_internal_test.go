package api

import (
	"encoding/json"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
)

// A node that hears too late of a temporary consumer records its deletion.
func TestTemporaryConsumerIsAnnouncedWhileADeletionWaits(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 0)
	s := &StreamTrail{Trail: c.node("n1").trail, Holder: func(string) (string, bool) { return "", false }}
	announced := make(chan *nats.Msg, streamRecords)
	if _, err := c.js.NC.ChanSubscribe(subjectTemporary, announced); err != nil {
		t.Fatal(err)
	}
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	running.Go(func() {
		if err := s.Run(t.Context(), c.js.NC); err != nil {
			t.Error(err)
		}
	})
	report := func(subject, response string) {
		a := server.JSAPIAudit{Client: &server.ClientInfo{}, Subject: subject, Response: response}
		a.Time = time.Now().Add(time.Hour) // a deletion waits so long
		text, _ := json.Marshal(a)
		if err := c.js.NC.Publish(server.JSAuditAdvisory, text); err != nil {
			t.Fatal(err)
		}
	}
	untilTrue(t, "two watchers are announced, with a deletion between them", func() bool {
		report("$JS.API.CONSUMER.CREATE.S.watcher", `{"name":"watcher"}`)
		report("$JS.API.CONSUMER.DELETE.S.unknown", `{}`)
		return len(announced) >= 2
	})
}
