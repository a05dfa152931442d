package calls_test

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"testing"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
)

const batches = `,"allow_atomic":true,"discard":"new","discard_new_per_subject":true,"max_msgs":9999`

//workaround:test batch-evicts
func TestBatchesEvictNothing(t *testing.T) {
	c := newCluster(t, true)
	// nats-server goes by the count of a random subject of the batch.
	full := func(more, repeated string) func(*cluster, string) {
		return func(c *cluster, name string) {
			c.create(name, batches+`,"max_msgs_per_subject":2`+strings.ReplaceAll(more, "NAME", name))
			c.publish(name, "a")
			for range 8 {
				ack := c.answer(c.sendBatch(name, "abcdefg"+repeated))
				if ack.Error == nil || ack.Error.Description != server.ErrMaxMsgsPerSubject.Error() {
					c.Fatalf("a batch for a full subject gets %+v", ack)
				}
			}
			if ack := c.answer(c.sendBatch(name, "bb")); ack.Error != nil || ack.Sequence != 3 {
				c.Errorf("a batch with room gets %+v", ack)
			}
			c.holds(name, 3, 3)
		}
	}
	c.all(map[string]func(*cluster, string){
		"repeated":    full("", "a"),
		"transformed": full(`,"subject_transform":{"src":"NAME.z","dest":"NAME.a"}`, "z"),
		"sourced": func(c *cluster, name string) {
			c.create(name, batches+`,"max_msgs_per_subject":2,"sources":[{"name":"FIRST","filter_subject":"sourced.a"}]`)
			ack := c.answer(c.sendBatch(name, "aa"))
			c.refuses(ack.ToError(), "one message per subject")
			ack = c.answer(c.sendBatch(name, "abb"))
			c.check(ack.ToError())
		},
		"updated": func(c *cluster, name string) { // the limits arrive in the middle of the batch
			c.create(name, `,"allow_atomic":true`)
			send := func(position string, commit ...string) *nats.Msg {
				header := nats.Header{server.JSBatchId: {name}, server.JSBatchSeq: {position}, server.JSBatchCommit: commit}
				reply, err := c.js.Conn().RequestMsg(&nats.Msg{Subject: name + ".a", Header: header}, servertest.WaitTimeout)
				c.check(err)
				return reply
			}
			c.publish(name, "z")
			send("1")
			c.check(c.edit(name, batches+`,"max_msgs_per_subject":1`))
			c.everywhere(name, "has the limits", func(m seam.Machine) bool { return m.Config().DiscardNewPer })
			if reply := send("2", "1"); !strings.Contains(string(reply.Data), "incomplete") {
				c.Errorf("a batch that was not counted gets %s", reply.Data)
			}
		},
		"pipelined": func(c *cluster, name string) {
			c.create(name, batches+`,"max_msgs_per_subject":5`)
			c.publish(name, "z")
			rng, stored := rand.New(rand.NewPCG(1, 1)), uint64(1)
			var answers []*nats.Subscription
			for range 60 {
				var letters strings.Builder
				for range 1 + rng.IntN(6) {
					letters.WriteByte(byte('a' + rng.IntN(8)))
				}
				answers = append(answers, c.sendBatch(name, letters.String()))
			}
			for _, answer := range answers {
				if ack := c.answer(answer); ack.Error == nil {
					stored += ack.BatchSize
				}
			}
			if stored == 1 {
				c.Error("no batch is stored")
			}
			c.holds(name, stored, stored)
		},
	})
}

// sendBatch sends one message for each letter, which ends its subject. It does not wait for the answer.
func (c *cluster) sendBatch(stream, letters string) *nats.Subscription {
	c.Helper()
	c.everyNodeKnows(stream + ".a") // a new stream's subscription can arrive after the answer that it exists
	answer, err := c.js.Conn().SubscribeSync(nats.NewInbox())
	c.check(err)
	for i, letter := range letters {
		m := &nats.Msg{Subject: fmt.Sprintf("%s.%c", stream, letter),
			Header: nats.Header{server.JSBatchId: {answer.Subject}, server.JSBatchSeq: {strconv.Itoa(i + 1)}}}
		if i == len(letters)-1 {
			m.Reply, m.Header[server.JSBatchCommit] = answer.Subject, []string{"1"}
		}
		c.check(c.js.Conn().PublishMsg(m))
	}
	return answer
}

func (c *cluster) answer(to *nats.Subscription) (ack server.JSPubAckResponse) {
	c.Helper()
	m, err := to.NextMsg(servertest.WaitTimeout)
	c.check(err)
	c.check(json.Unmarshal(m.Data, &ack))
	return ack
}
