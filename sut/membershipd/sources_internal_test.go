package membershipd

import (
	"testing"

	"github.com/nats-io/nats.go/jetstream"
)

// No message tells an emptied stream how far it has copied its source.
func TestAnEmptiedStreamCopiesNothingTwice(t *testing.T) {
	t.Parallel()
	c := newInProcess(t, nil)
	c.startAll()
	origin := &drawnStream{cfg: jetstream.StreamConfig{Name: "ORIGIN", Subjects: []string{"ORIGIN.>"}, Replicas: 3}}
	emptied := &drawnStream{cfg: jetstream.StreamConfig{Name: "COPY", Replicas: 1,
		Sources: []*jetstream.StreamSource{{Name: "ORIGIN"}}}}
	connect := func() {
		nc, err := c.login(c.admin, 0)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(nc.Close)
		for _, s := range []*drawnStream{origin, emptied} {
			s.t, s.js = t, NewPatientJetStream(t, nc)
		}
	}
	await := func(what string, msgs uint64) {
		untilTrue(t, what, func() bool {
			replicas := 0
			for node := range c.nodes {
				if m, ok := c.machine(node, "COPY"); ok && m.Store().SourcesState()["ORIGIN > >"].Seq == 1 &&
					m.Store().State().LastSeq == 1 && m.Store().State().Msgs == msgs {
					replicas++
				}
			}
			return replicas == emptied.cfg.Replicas
		})
	}
	connect()
	origin.create()
	emptied.create()
	if _, err := origin.js.Publish(t.Context(), "ORIGIN.a", nil); err != nil {
		t.Fatal(err)
	}
	await("the message is copied", 1)
	for node := range c.nodes { // on a slow machine the keeper may not have found the stream yet
		if m, ok := c.machine(node, "COPY"); ok {
			if err := c.nodes[node].server.LogReplay.Checkpoint(m); err != nil {
				t.Fatal(err)
			}
		}
	}
	emptied.call("MSG.DELETE", `{"seq":1,"no_erase":true}`)
	await("the message is deleted", 0)
	c.restartFrom(c.imagesOfAKill())
	await("the stream has its position after a kill", 0)

	connect()
	emptied.cfg.Replicas = 3
	if _, err := emptied.js.UpdateStream(t.Context(), emptied.cfg); err != nil {
		t.Fatal(err)
	}
	await("new replicas have the position", 0)
}
