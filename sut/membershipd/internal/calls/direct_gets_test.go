package calls_test

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
)

const (
	allowDirect = `,"allow_direct":true`
	// sampleReads is enough reads for each of six responders to get one, except once in 10,000 runs.
	sampleReads = 60
)

// getLast returns the sequence of the last message on the subject <stream>.a, and the name of the stream that answered.
func getLast(conn *nats.Conn, stream string) (seq int, from string, err error) {
	msg, err := conn.Request("$JS.API.DIRECT.GET."+stream+"."+stream+".a", nil, servertest.WaitTimeout)
	if err != nil {
		return 0, "", err
	}
	seq, _ = strconv.Atoi(msg.Header.Get(nats.JSSequence)) // 0 if there is no message
	return seq, msg.Header.Get(nats.JSStream), nil
}

// readReplica returns a running replica of the stream that leads, or one that follows a leader.
func (c *cluster) readReplica(stream string, leads bool) (srv *server.Server, replica seam.Machine) {
	c.Helper()
	c.until("such a replica runs", func() bool {
		return slices.ContainsFunc(c.servers, func(candidate *server.Server) bool {
			m, ok := seam.FindStream(candidate, "BUS", stream)
			srv, replica = candidate, m
			return ok && m.Node() != nil && m.Node().Leader() == leads && m.Node().GroupLeader() != ""
		})
	})
	return srv, replica
}

// lagFollower stores a first message everywhere, and a second one everywhere but on one follower. It returns a
// connection to that follower's node, once the follower is subscribed to direct gets.
func (c *cluster) lagFollower(stream string) *nats.Conn {
	c.publish(stream, "a")
	c.holds(stream, 1, 1)
	srv, follower := c.readReplica(stream, false)
	c.until("the follower subscribes", func() bool {
		subs, err := srv.Subsz(&server.SubszOptions{Subscriptions: true, Test: "$JS.API.DIRECT.GET." + stream})
		c.check(err)
		return slices.ContainsFunc(subs.Subs, func(s server.SubDetail) bool { return s.Queue != "" })
	})
	conn := c.connect(srv, "BUS")
	c.staleReads(conn, stream, 1) // a follower with follower_reads notes that it has caught up
	c.check(follower.Node().PauseApply())
	c.Cleanup(follower.Node().ResumeApply) // does nothing if the test has resumed it
	c.publish(stream, "a")
	return conn
}

// staleReads counts the reads in a sample that miss the message with sequence want.
func (c *cluster) staleReads(conn *nats.Conn, stream string, want int) (stale int) {
	c.Helper()
	for range sampleReads {
		seq, _, err := getLast(conn, stream)
		c.check(err)
		if seq < want {
			stale++
		}
	}
	return stale
}

func (c *cluster) wantFreshReads(stream string) {
	c.Helper()
	if stale := c.staleReads(c.lagFollower(stream), stream, 2); stale > 0 {
		c.Errorf("%d of %d reads missed an acknowledged write", stale, sampleReads)
	}
}

func TestDirectGets(t *testing.T) {
	newCluster(t, true).all(map[string]func(*cluster, string){
		"lagging": func(c *cluster, name string) {
			c.create(name, allowDirect)
			c.wantFreshReads(name)
		},
		"reenabled": func(c *cluster, name string) {
			c.create(name, allowDirect)
			c.check(c.edit(name, ""))
			c.until("nobody answers", func() bool {
				_, err := c.js.Conn().Request("$JS.API.DIRECT.GET."+name, []byte(`{"seq":1}`), lostAfter)
				return errors.Is(err, nats.ErrNoResponders)
			})
			c.check(c.edit(name, allowDirect))
			c.wantFreshReads(name)
		},
		"resumed": func(c *cluster, name string) {
			c.create(name, allowDirect)
			c.everywhere(name, "is stopped and resumed", func(m seam.Machine) bool {
				m.Member().StopDirectGets()
				return m.Member().ResumeDirectGets() == nil
			})
			c.wantFreshReads(name)
		},
		"chosen": func(c *cluster, name string) {
			c.create(name, allowDirect+`,"metadata":{"unibus.follower_reads":"true"}`)
			if c.staleReads(c.lagFollower(name), name, 2) == 0 {
				c.Error("the follower answered no read")
			}
		},
		"overtaken": readWaitsForItsInbox,
		"mirrored":  mirrorAnswersOnlyByChoice,
		"stepdown":  readsSurviveElections,
		"delegated": followerAnswersForALeaderOnHold,
	})
}

func mirrorAnswersOnlyByChoice(c *cluster, name string) {
	c.create(name, allowDirect)
	mirror := name + "-mirror"
	config := func(more string) string {
		return fmt.Sprintf(`{"name":%q,"num_replicas":3,"mirror":{"name":%q}%s}`, mirror, name, more)
	}
	c.createFrom(mirror, config(""))
	c.publish(name, "a")
	c.holds(mirror, 1, 1)
	mirrorAnswers := func() bool {
		for range sampleReads {
			_, from, err := getLast(c.js.Conn(), name)
			c.check(err)
			if from == mirror {
				return true
			}
		}
		return false
	}
	if mirrorAnswers() {
		c.Fatal("the mirror answers its origin's reads by default")
	}
	c.check(c.api("STREAM.UPDATE."+mirror, config(`,"metadata":{"unibus.mirror_reads":"true"}`)))
	c.until("the mirror answers", mirrorAnswers)
}

// A forwarded request can reach the leader before the subscription to its inbox does.
func readWaitsForItsInbox(c *cluster, name string) {
	c.create(name, allowDirect)
	conn, inbox := c.lagFollower(name), nats.NewInbox()
	for range sampleReads {
		c.check(conn.PublishRequest("$JS.API.DIRECT.GET."+name, inbox, []byte(`{"seq":2}`)))
	}
	c.check(servertest.Flush(conn))
	const reachLeader = 100 * time.Millisecond
	await.Sleep(c.Context(), reachLeader)
	responses, err := conn.SubscribeSync(inbox)
	c.check(err)
	_, err = responses.NextMsg(lostAfter)
	c.check(err)
}

func readsSurviveElections(c *cluster, name string) {
	c.create(name, allowDirect)
	c.publish(name, "a")
	var readers sync.WaitGroup
	done := make(chan struct{})
	defer readers.Wait()
	defer close(done)
	for _, srv := range c.servers {
		conn := c.connect(srv, "BUS")
		readers.Go(func() {
			for {
				if seq, _, err := getLast(conn, name); err != nil || seq != 1 {
					c.Errorf("a read at %s returns sequence %d, %v", srv.Name(), seq, err)
					return
				}
				select {
				case <-done:
					return
				default:
					await.Sleep(c.Context(), time.Millisecond) // leaves CPU time to the servers
				}
			}
		})
	}
	for range 3 {
		_, leader := c.readReplica(name, true)
		term := leader.Node().Term()
		c.check(leader.Node().StepDown())
		c.until("there is a new term", func() bool { return leader.Node().Term() > term })
	}
	c.readReplica(name, true)
}

// Only the lagging follower may answer, which it must not do before it has caught up.
func followerAnswersForALeaderOnHold(c *cluster, name string) {
	c.create(name, allowDirect)
	conn := c.lagFollower(name)
	var lagging server.RaftNode
	for _, srv := range c.servers {
		if replica, _ := seam.FindStream(srv, "BUS", name); srv.Name() == conn.ConnectedServerName() {
			lagging = replica.Node()
		} else {
			replica.Member().StopDirectGets()
		}
	}
	if seq, _, err := getLast(conn, name); err == nil {
		c.Errorf("a read returns sequence %d, although no replica may answer", seq)
	}
	lagging.ResumeApply()
	if stale := c.staleReads(conn, name, 2); stale > 0 {
		c.Errorf("%d reads missed an acknowledged write", stale)
	}
}

// The leader is a plain nats-server, which takes no forwarded requests, like a node of release 0.8.0.
func TestDirectGetsWithALeaderOfAnEarlierRelease(t *testing.T) {
	c := newCluster(t, false)
	c.create("S", allowDirect)
	c.publish("S", "a")
	c.holds("S", 1, 1)
	leader, _ := c.readReplica("S", true)
	upgraded := (slices.Index(c.servers, leader) + 1) % len(c.servers)
	c.overhear[upgraded]()
	c.guard[upgraded]()
	replica, _ := seam.FindStream(c.servers[upgraded], "BUS", "S")
	c.until("the follower routes its direct gets", replica.RoutesDirectGets)
	if stale := c.staleReads(c.connect(c.servers[upgraded], "BUS"), "S", 1); stale > 0 {
		t.Errorf("%d reads found no message", stale)
	}
}
