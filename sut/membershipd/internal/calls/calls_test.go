package calls_test

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
)

const (
	schedules = `,"allow_msg_schedules":true,"max_age":3600000000000`
	markers   = `,"subject_delete_marker_ttl":60000000000`
	sealed    = `,"sealed":true`
)

func (c *cluster) refuses(err error, advice string) {
	c.Helper()
	if err == nil || !strings.Contains(err.Error(), advice) {
		c.Errorf("got %v, want an error with %q", err, advice)
	}
}

//workaround:test sealed-invalid schedules
//workaround:test sealed-invalid origin
//workaround:test source-filter filter
//workaround:test queue-refiltered queue
//workaround:test mirror-start mirror-file
func TestCallsLeaveStreamsThatStartAgain(t *testing.T) {
	c := newCluster(t, true)
	refused := func(before, edit, advice string) func(*cluster, string) {
		return func(c *cluster, name string) {
			c.create(name, before)
			c.refuses(c.edit(name, before+edit), advice)
		}
	}
	c.all(map[string]func(*cluster, string){
		"schedules": refused(schedules, sealed, "seal that one"),
		"counters":  refused(`,"allow_msg_counter":true`, sealed, "seal that one"),
		"filter":    refused("", `,"sources":[{"name":"FIRST","filter_subject":"a..b"}]`, "a..b"),
		"markers": func(c *cluster, name string) {
			c.create(name, markers)
			c.check(c.edit(name, markers+sealed))
			c.everywhere(name, "is sealed", isSealed)
		},
		"origin": func(c *cluster, name string) {
			const source = `,"sources":[{"name":"origin"}],"max_msg_size":`
			c.create(name, `,"max_msg_size":100`)
			c.create("copy", source+"100")
			c.refuses(c.edit(name, `,"max_msg_size":200`), "first raise")
			c.check(c.edit("copy", source+"200"))
			c.check(c.edit(name, `,"max_msg_size":200`))
		},
		"queue": func(c *cluster, name string) {
			c.create(name, `,"retention":"workqueue"`)
			c.check(c.consumer(name, "a", ""))
			c.refuses(c.consumer(name, "refused", `,"filter_subject":"queue.r"`), "not unique")
			c.check(c.consumer(name, "a", `,"filter_subject":"queue.a"`))
			c.check(c.consumer(name, "b", `,"filter_subject":"queue.b"`))
			c.refuses(c.consumer(name, "b", `,"filter_subjects":["queue.b","queue.a"]`), "not unique")
			c.refuses(c.consumer(name, "b", ""), "on workqueue stream") // 2.15.4 has another code for it
			c.check(c.consumer(name, "b", `,"filter_subject":"queue.r"`))
		},
		"mirror-at-once": func(c *cluster, name string) {
			c.publish(c.lateMirror(name, ""), "y")
			c.holds(name, 1, far+3)
		},
		"mirror-scaled-up": func(c *cluster, name string) {
			origin := name + "-origin"
			c.create(origin, "")
			c.publish(origin, "yy")
			full := fmt.Sprintf(`,"subjects":null,"mirror":{"name":%q,"filter_subject":"%[1]s.y"},"discard":"new"`, origin)
			c.createInherited(name, full+`,"max_msgs":1,"num_replicas":1`)
			servertest.RetryUntil(c, "the mirror refuses a message", func(ctx context.Context) bool {
				info, err := c.js.Stream(ctx, name)
				return err == nil && info.CachedInfo().State.Msgs == 1 && info.CachedInfo().Mirror.Lag == 0
			})
			c.check(c.edit(name, full))
			c.everywhere(name, "is replicated", func(m seam.Machine) bool { return m.Config().Replicas == 3 })
			c.publish(origin, "xy")
			c.holds(name, 3, 4)
		},
		"mirror-file":   func(c *cluster, name string) { mirror(c, name, "") },
		"mirror-memory": func(c *cluster, name string) { mirror(c, name, `,"storage":"memory"`) },
	})
	c.stop()
	c.start(true)
	c.healthy()
}

func isSealed(m seam.Machine) bool {
	return m.Config().Sealed && m.Config().DenyPurge && m.Config().SubjectDeleteMarkerTTL == 0
}

const far = 1e12

// lateMirror creates a filtered mirror of a stream that does not begin at 1, and returns that origin.
func (c *cluster) lateMirror(name, more string) (origin string) {
	origin = name + "-origin"
	c.create(origin, fmt.Sprintf(`,"first_seq":%d`, uint64(far+1)))
	c.publish(origin, "xx")
	c.create(name, fmt.Sprintf(`,"subjects":null,"mirror":{"name":%q,"filter_subject":"%[1]s.y"}%s`, origin, more))
	return origin
}

func mirror(c *cluster, name, more string) {
	origin := c.lateMirror(name, more)
	c.everywhere(name, "begins late", func(m seam.Machine) bool { return m.Store().State().LastSeq >= far })
	c.publish(origin, "xyxy")
	c.holds(name, 2, far+6)
}

//workaround:test failed-assignment
func TestFailuresOfEarlierReleasesAreMended(t *testing.T) {
	c := newCluster(t, false)
	shapes := map[string]string{"R3": `,"retention":"interest"`, "R1": `,"num_replicas":1`,
		"memory": `,"storage":"memory"`}
	for name, more := range shapes {
		c.create(name, schedules+more)
		c.check(c.consumer(name, "c", ""))
		c.pending(name)
		c.publish(name, "ab")
		c.next(name)
		c.pending(name, 1)
		c.holds(name, 2, 2)
		c.sealInVain(name, schedules+more)
	}
	origin := c.lateMirror("mirror", "")
	c.publish(origin, "y")
	c.until("the mirror has copied", func() bool {
		return slices.ContainsFunc(c.servers, func(srv *server.Server) bool {
			m, _ := seam.FindStream(srv, "BUS", "mirror")
			return m.Store().State().Msgs == 1
		})
	})
	// One node keeps the files of a consumer that was deleted and created again.
	files, kept := filepath.Join(c.options[2].StoreDir, "jetstream/BUS/streams/again/obs/c"), t.TempDir()
	c.create("again", `,"retention":"interest"`)
	c.check(c.consumer("again", "c", `,"ack_policy":"all"`))
	c.pending("again")
	for _, file := range []string{server.JetStreamMetaFile, server.JetStreamMetaFileSum} {
		c.check(os.Link(filepath.Join(files, file), filepath.Join(kept, file)))
	}
	c.check(c.api("CONSUMER.DELETE.again.c", ""))
	c.everywhere("again", "has no consumer", func(m seam.Machine) bool { return m.Store().State().Consumers == 0 })
	c.check(c.consumer("again", "c", ""))
	c.pending("again")
	c.publish("again", "ab")
	c.next("again")
	c.pending("again", 1)
	c.holds("again", 2, 2)
	c.stop()
	c.check(os.RemoveAll(files))
	c.check(os.CopyFS(files, os.DirFS(kept)))

	c.start(true)
	unsealed := func(c *cluster, name string) {
		c.everywhere(name, "has its settings back", func(m seam.Machine) bool {
			return !m.Config().Sealed && !m.Config().DenyDelete && m.Config().MaxAge == time.Hour
		})
		c.pending(name, 1)
		c.publish(name, "c")
		c.holds(name, 3, 3)
	}
	c.all(map[string]func(*cluster, string){"R3": unsealed, "R1": unsealed,
		"memory": func(c *cluster, name string) { c.publish(name, "a") },
		"mirror": func(c *cluster, name string) { c.holds(name, 1, far+3) },
		"again": func(c *cluster, name string) {
			c.pending(name, 1)
			c.holds(name, 2, 2)
		},
	})
	c.healthy()
}

func TestRestores(t *testing.T) {
	c := newCluster(t, true)
	abandoned := func(more string, sent bool) func(*cluster, string) {
		return func(c *cluster, name string) {
			chunks := c.backup(name, more)
			if !sent {
				chunks = chunks[:1]
			}
			c.restore(name, more, chunks[:len(chunks)-1])
			// On a slow machine the other replicas elect a leader first, and the stream stays.
			c.until("the stream is withdrawn, or serves", func() bool {
				gone, running := 0, 0
				for _, srv := range c.servers {
					js := seam.JetStreamOf(srv)
					if !slices.ContainsFunc(js.Assets(), func(a seam.Asset) bool { return a.Stream == name }) {
						gone++
					} else if js.Replica(seam.Asset{Account: "BUS", Stream: name}).Running {
						running++
					}
				}
				return gone == 3 || running == 3
			})
			c.create(name, more)
			c.publish(name, "a")
			c.holds(name, 1, 1)
		}
	}
	c.all(map[string]func(*cluster, string){
		"R3": abandoned("", false), "R3-sent": abandoned("", true), "R1-sent": abandoned(`,"num_replicas":1`, true),
		"created-meanwhile": func(c *cluster, name string) {
			chunks := c.backup(name, "")
			c.restore(name, "", chunks[:len(chunks)-1])
			c.create(name, "")
			c.publish(name, "a")
			c.holds(name, 1, 1)
		},
		"deposed": func(c *cluster, name string) {
			chunks := c.backup(name, "")
			c.restore(name, "", chunks[:len(chunks)-1])
			c.depose(name)
			c.insist("the stream exists", func(c *cluster) error { return c.api("STREAM.CREATE."+name, settings(name, "")) })
			c.publish(name, "a")
			c.holds(name, 1, 1)
		},
		"snapshot": func(c *cluster, name string) {
			c.restore(name, "", c.backup(name, ""))
			c.holds(name, 2, 2)
			m, _ := seam.FindStream(c.servers[0], "BUS", name)
			c.until("the first leader has begun with a Raft snapshot of the messages", func() bool {
				last, _ := c.firstSnapshots.Load(m.Node().Group())
				return last == uint64(2)
			})
		},
		"laggard": restoredLaggard,
		"scaled": func(c *cluster, name string) {
			c.restore(name, "", c.backup(name, ""))
			c.holds(name, 2, 2)
			c.check(c.edit(name, `,"num_replicas":1`))
			c.until("its Raft group has ended", func() bool {
				return !slices.ContainsFunc(c.servers, func(srv *server.Server) bool {
					return seam.JetStreamOf(srv).Replica(seam.Asset{Account: "BUS", Stream: name}).Node != nil
				})
			})
			// The next assignment can overtake the request for it.
			c.until("the replica would apply another log", func() bool {
				return !slices.ContainsFunc(c.servers, func(srv *server.Server) bool {
					return seam.JetStreamOf(srv).Replica(seam.Asset{Account: "BUS", Stream: name}).Running
				})
			})
			c.check(c.edit(name, ""))
			c.everywhere(name, "is one of three", func(m seam.Machine) bool { return m.Config().Replicas == 3 })
			c.holds(name, 2, 2)
		},
	})
	c.healthy()
}

// TestRestartDropsAnUnfinishedRestore withholds the end of two backups. No Guard looks before the stop.
//
//workaround:test restore-commit
func TestRestartDropsAnUnfinishedRestore(t *testing.T) {
	const single = `,"num_replicas":1`
	c := newCluster(t, false)
	for _, overhear := range c.overhear {
		overhear()
	}
	c.restore("whole", single, c.backup("whole", single))
	c.restore("created", single, nil)
	c.create("created", single)
	c.publish("created", "a")
	unfinished := map[string]string{"R1": single, "R3": ""}
	for name, more := range unfinished {
		chunks := c.backup(name, more)
		c.restore(name, more, chunks[:len(chunks)-1])
		c.until("a node has the messages", func() bool {
			return slices.ContainsFunc(c.servers, func(srv *server.Server) bool {
				m, ok := seam.FindStream(srv, "BUS", name)
				return ok && m.Store().State().Msgs == 2
			})
		})
	}
	c.stop()
	c.start(true)
	for name := range unfinished {
		for _, srv := range c.servers {
			if m, ok := seam.FindStream(srv, "BUS", name); ok && m.Store().State().Msgs > 0 {
				c.Errorf("%s keeps a part of %s", srv.Name(), name)
			}
		}
	}
	c.holds("whole", 2, 2)
	c.holds("created", 1, 1)
	c.healthy()
}

// backup returns the chunks of a deleted stream with two messages. The last one is empty.
func (c *cluster) backup(name, more string) [][]byte {
	c.create(name, more)
	c.publish(name, "ab")
	return c.saveAndDelete(name)
}

func (c *cluster) saveAndDelete(name string) (chunks [][]byte) {
	sub, err := c.js.Conn().SubscribeSync("backup." + name)
	c.check(err)
	c.everyNodeKnows(sub.Subject)
	c.check(c.api("STREAM.SNAPSHOT."+name, `{"deliver_subject":"`+sub.Subject+`"}`))
	for len(chunks) == 0 || len(chunks[len(chunks)-1]) > 0 {
		msg, err := sub.NextMsg(servertest.WaitTimeout)
		c.check(err)
		chunks = append(chunks, msg.Data)
		_ = msg.Respond(nil) // not each asks for it
	}
	c.check(c.api("STREAM.DELETE."+name, ""))
	for _, srv := range c.servers {
		c.until("the stream is deleted", func() bool {
			_, exists := seam.FindStream(srv, "BUS", name)
			return !exists
		})
	}
	return chunks
}

func (c *cluster) restore(name, more string, chunks [][]byte) (subject string) {
	request := []byte(`{"config":` + settings(name, more) + `}`)
	msg, err := c.js.Conn().Request("$JS.API.STREAM.RESTORE."+name, request, servertest.WaitTimeout)
	c.check(err)
	var answer server.JSApiStreamRestoreResponse
	c.check(json.Unmarshal(msg.Data, &answer))
	c.check(answer.ToError())
	c.everyNodeKnows(answer.DeliverSubject)
	for _, chunk := range chunks {
		c.check(c.upload(answer.DeliverSubject, chunk))
	}
	return answer.DeliverSubject
}

func (c *cluster) upload(subject string, chunk []byte) error {
	msg, err := c.js.Conn().Request(subject, chunk, servertest.WaitTimeout)
	if err != nil || len(msg.Data) == 0 {
		return err
	}
	var answer server.ApiResponse
	c.check(json.Unmarshal(msg.Data, &answer))
	return answer.ToError()
}

// depose makes the node that receives a restore step down.
func (c *cluster) depose(name string) {
	for _, srv := range c.servers {
		if _, node := c.assignment(srv, name); node != nil && node.State() == server.Leader {
			_ = node.StepDown() // on a slow machine the restore has failed by now
			return
		}
	}
}

// assignment returns zero values if a server has not heard of the stream.
func (c *cluster) assignment(srv *server.Server, name string) (assigned seam.Assignment, node server.RaftNode) {
	js := seam.AssignerOf(srv)
	js.WithAssignment("BUS", name, func(a seam.Assignment) { assigned, node = a, a.Node() })
	return assigned, node
}
