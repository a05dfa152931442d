package calls_test

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
)

//workaround:test expected-wildcard
func TestAWildcardConditionSeesConcurrentWrites(t *testing.T) {
	// send publishes without waiting for the answer. As a batch, the message is followed by a separate commit.
	send := func(c *cluster, subject string, header nats.Header, asBatch bool) *nats.Subscription {
		answer, err := c.js.Conn().SubscribeSync(nats.NewInbox())
		c.check(err)
		m := &nats.Msg{Subject: subject, Header: header}
		if asBatch {
			m.Header.Set(server.JSBatchId, answer.Subject)
			m.Header.Set(server.JSBatchSeq, "1")
			c.check(c.js.Conn().PublishMsg(m))
			m.Header = nats.Header{server.JSBatchId: {answer.Subject}, server.JSBatchSeq: {"2"},
				server.JSBatchCommit: {"eob"}}
		}
		m.Reply = answer.Subject
		c.check(c.js.Conn().PublishMsg(m))
		return answer
	}
	expects := func(filter string, seq uint64) nats.Header {
		return nats.Header{server.JSExpectedLastSubjSeqSubj: {filter},
			server.JSExpectedLastSubjSeq: {strconv.FormatUint(seq, 10)}}
	}
	// race sends a plain write, and on the same connection two writes that expect no message for their filters. The
	// first filter matches the plain write, and the second does not.
	race := func(more, plainPrefix string, plainAsBatch, conditionAsBatch bool) func(*cluster, string) {
		return func(c *cluster, name string) {
			c.create(name, fmt.Sprintf(`,"subjects":["%s.>"],"allow_atomic":true%s`, name, more))
			c.publish(name, "z")
			c.everyNodeKnows(name + ".z")
			for i := range 20 {
				order, other := fmt.Sprint(name, ".order.", i), fmt.Sprint(name, ".other.", i)
				plain := send(c, fmt.Sprint(name, plainPrefix, i, ".paid"), nats.Header{}, plainAsBatch)
				late := send(c, order+".cancelled", expects(order+".*", 0), conditionAsBatch)
				unrelated := send(c, other+".new", expects(other+".*", 0), conditionAsBatch)
				paid := c.answer(plain)
				if ack := c.answer(late); paid.Error != nil || ack.Error == nil {
					c.Fatalf("the plain write gets %v, and the write with a false condition %v", paid.Error, ack.Error)
				}
				if ack := c.answer(unrelated); ack.Error != nil {
					c.Fatalf("a write with a true condition gets %v", ack.Error)
				}
				c.until("a retry with the new sequence succeeds", func() bool {
					retry := send(c, order+".cancelled", expects(order+".*", paid.Sequence), conditionAsBatch)
					return c.answer(retry).Error == nil
				})
			}
			c.holds(name, 61, 61)
		}
	}
	const transform = `,"subject_transform":{"src":"transformed.raw.>","dest":"transformed.order.>"}`
	newCluster(t, true).all(map[string]func(*cluster, string){
		"plain":       race("", ".order.", false, false),
		"after-batch": race("", ".order.", true, false),
		"in-batch":    race("", ".order.", false, true),
		"transformed": race(transform, ".raw.", false, false),
		"duplicate": func(c *cluster, name string) {
			c.create(name, "")
			c.publish(name, "z")
			c.everyNodeKnows(name + ".z")
			header := expects(name+".*", 1)
			header.Set(server.JSMsgId, "id")
			c.answer(send(c, name+".a", header, false))
			send(c, name+".b", nil, false)
			if ack := c.answer(send(c, name+".a", header, false)); ack.Error != nil || !ack.Duplicate {
				c.Errorf("a retry of a stored message gets %v", ack.Error)
			}
		},
	})
}

// sendExpectingNone publishes a message that expects no message for filter, and does not wait for the answer.
func (c *cluster) sendExpectingNone(subject, filter string) *nats.Subscription {
	answer, err := c.js.Conn().SubscribeSync(nats.NewInbox())
	c.check(err)
	c.everyNodeKnows(subject)
	c.check(c.js.Conn().PublishMsg(&nats.Msg{Subject: subject, Reply: answer.Subject,
		Header: nats.Header{server.JSExpectedLastSubjSeqSubj: {filter}, server.JSExpectedLastSubjSeq: {"0"}}}))
	return answer
}

// The conditional publish waits in the stream's queue while the schedule fires, and nothing is applied until the server
// has checked the condition.
//
//workaround:test expected-wildcard
func TestAScheduleDoesNotOvertakeAWildcardCondition(t *testing.T) {
	const name, firesAfter = "S", time.Second
	c := newCluster(t, true)
	c.create(name, `,"subjects":["S.>"]`+schedules)
	c.write("S.schedule", nats.Header{server.JSScheduleTarget: {"S.order.expired"},
		server.JSSchedulePattern: {"@at " + time.Now().Add(firesAfter).UTC().Format(time.RFC3339Nano)}})
	var leader seam.Machine
	c.until("the stream has a leader", func() bool {
		return slices.ContainsFunc(c.servers, func(srv *server.Server) (ok bool) {
			leader, ok = seam.FindStream(srv, "BUS", name)
			return ok && leader.Leads()
		})
	})
	queue := leader.Intake()
	queue.Claim()
	answer := c.sendExpectingNone("S.order.paid", "S.order.*")
	c.until("the publish is queued", func() bool { return queue.Claim() > 0 })
	func() {
		leader.IsolationLock().RLock()
		defer leader.IsolationLock().RUnlock()
		ctx, cancel := context.WithTimeout(c.Context(), 3*firesAfter)
		defer cancel()
		await.Until(ctx, time.Millisecond, func() bool { return leader.InFlight("S.order.expired") })
		queue.Release()
		c.until("the condition is checked", func() bool { return leader.PendingArrivals() == 0 })
	}()
	if ack := c.answer(answer); ack.Error == nil && ack.Sequence != 2 {
		c.Errorf("the publish is stored at %d, after the scheduled message that it did not expect", ack.Sequence)
	}
	c.everywhere(name, "has the scheduled message", func(m seam.Machine) bool {
		_, err := m.Store().LoadLastMsg("S.order.expired", nil)
		return err == nil
	})
}

//workaround:test expected-wildcard
func TestAWildcardConditionOnSourcedSubjectsIsRefused(t *testing.T) {
	publishes := func(source, more string, refused bool) func(*cluster, string) {
		return func(c *cluster, name string) {
			source := strings.ReplaceAll(source, "NAME", name)
			c.create(name, `,"sources":[{"name":"FIRST"`+source+`}]`+more)
			ack := c.answer(c.sendExpectingNone(name+".a", name+".*"))
			if refused {
				c.refuses(ack.ToError(), "literal subject")
			} else {
				c.check(ack.ToError())
			}
		}
	}
	newCluster(t, true).all(map[string]func(*cluster, string){
		"unfiltered": publishes("", "", true),
		"R1":         publishes("", `,"num_replicas":1`, false),
		"filtered":   publishes(`,"filter_subject":"other.>"`, "", false),
		"into":       publishes(`,"subject_transforms":[{"src":"other.*","dest":"NAME.{{wildcard(1)}}"}]`, "", true),
		"computed":   publishes(`,"subject_transforms":[{"src":"other.*","dest":"$1.a"}]`, "", true),
		"elsewhere":  publishes(`,"subject_transforms":[{"src":"NAME.*","dest":"other.{{wildcard(1)}}"}]`, "", false),
	})
}

func TestAWildcardConditionSeesTheEndOfALargeBatch(t *testing.T) {
	const name, size = "S", 1000
	c := newCluster(t, true)
	c.create(name, `,"subjects":["S.>"],"allow_atomic":true`)
	c.publish(name, "z")
	c.everyNodeKnows("S.z")
	answers, err := c.js.Conn().SubscribeSync(nats.NewInbox())
	c.check(err)
	for round := range 5 {
		hot := fmt.Sprint("S.hot", round)
		for i := 1; i <= size; i++ {
			m := &nats.Msg{Subject: "S." + strings.Repeat("x", 600),
				Header: nats.Header{server.JSBatchId: {hot}, server.JSBatchSeq: {strconv.Itoa(i)}}}
			if i == size {
				m.Subject = hot + ".a"
				m.Header.Set(server.JSBatchCommit, "1")
			}
			c.check(c.js.Conn().PublishMsg(m))
		}
		c.check(c.js.Conn().PublishMsg(&nats.Msg{Subject: hot + ".b", Reply: answers.Subject,
			Header: nats.Header{server.JSExpectedLastSubjSeqSubj: {hot + ".*"}, server.JSExpectedLastSubjSeq: {"0"}}}))
		if ack := c.answer(answers); ack.Error == nil {
			c.Fatalf("the write with a false condition is stored as message %d", ack.Sequence)
		}
	}
}
