package calls_test

import (
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/diverged"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/seam/seamtest"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
)

const inMemory = `,"storage":"memory"`

//workaround:test memory-afresh
func TestTheLastCopyInMemoryStartsAfresh(t *testing.T) {
	newCluster(t, true).all(map[string]func(*cluster, string){
		"stream": func(c *cluster, name string) {
			c.create(name, inMemory)
			c.publish(name, "abcde")
			c.holds(name, 5, 5)
			c.overrule(c.outlive(name, ""))
			c.publish(name, "f")
			c.holds(name, 1, 1)
			c.keptAside(name, "abcde")
		},
		"numbered": func(c *cluster, name string) {
			c.create(name, inMemory+`,"first_seq":101,"max_msgs":2`)
			c.publish(name, "abcde")
			c.holds(name, 2, 105)
			c.overrule(c.outlive(name, ""))
			c.publish(name, "f")
			c.holds(name, 1, 101)
			c.keptAside(name, "de")
		},
		"consumer": func(c *cluster, name string) {
			c.create(name, "")
			c.publish(name, "abc")
			c.check(c.consumer(name, "c", `,"mem_storage":true`))
			for range 3 {
				c.next(name)
			}
			members := c.outlive(name, "c")
			c.overrule(members)
			c.next(name)
			c.until("each replica has only that delivery", func() bool {
				return !slices.ContainsFunc(members, func(m seam.Member) bool {
					state, _, err := m.ConsumerState()
					return err != nil || state.Delivered.Consumer != 1
				})
			})
		},
		"learner": func(c *cluster, name string) {
			c.create(name, inMemory)
			c.publish(name, "ab")
			c.holds(name, 2, 2)
			members := c.outlive(name, "")
			learner := members[0]
			c.check(learner.RemoveAllMessages(0))
			c.locked(learner.Node, func(fields reflect.Value) {
				removePeer(fields.Addr().UnsafePointer(), learner.Node.ID())
				for _, name := range []string{"commit", "processed", "applied"} {
					index, err := seamtest.Field[uint64](fields, name)
					c.check(err)
					*index = 0
				}
			})
			for _, m := range members {
				m.Node.SetObserver(false)
			}
			c.until("a member leads", func() bool { return members[1].Node.Leader() || members[2].Node.Leader() })
			c.publish(name, "c")
			c.holds(name, 1, 1)
		},
	})
}

// keptAside checks the first node's files of a stream. Each letter ends the subject of a message.
func (c *cluster) keptAside(stream, letters string) {
	if off(workaround.ResetMemoryReplica) {
		return
	}
	paths, err := filepath.Glob(filepath.Join(c.options[0].StoreDir, "diverged", "*", "BUS", stream, "messages.jsonl"))
	c.check(err)
	var got string
	for _, path := range paths {
		c.check(new(diverged.Dir).Read(diverged.File{Path: path}, func(m *seam.Message) error {
			got += strings.TrimPrefix(m.Subject, stream+".")
			return nil
		}))
	}
	if got != letters {
		c.Errorf("%q is kept aside, want %q", got, letters)
	}
}

// outlive makes observers of the members of a group, and empties all but the first.
func (c *cluster) outlive(stream, consumer string) (members []seam.Member) {
	for _, srv := range c.servers {
		js := seam.JetStreamOf(srv)
		var m seam.Member
		c.until("the member has applied entries", func() bool {
			for _, a := range js.Assets() {
				if a.Stream == stream && a.ConsumerName == consumer {
					m = js.Member(a)
				}
			}
			return m.Node != nil && js.Log(m).Processed > 1
		})
		m.Node.SetObserver(true)
		members = append(members, m)
	}
	c.until("no member leads", func() bool {
		return !slices.ContainsFunc(members, func(m seam.Member) bool { return m.Node.StepDown() == nil })
	})
	for i, m := range members[1:] {
		// Entries of the former leader may still be on their way, and would begin to fill the log again.
		c.locked(m.Node, func(fields reflect.Value) {
			term, err := seamtest.Field[uint64](fields, "term")
			c.check(err)
			*term++
		})
		raft := seam.RaftOf(c.servers[i+1])
		c.until("the member is empty", func() bool {
			s, _ := raft.Status(m.Node)
			done, err := raft.ResetFollower(m, s)
			c.check(err)
			return done
		})
	}
	return members
}

// overrule elects the second member with the empty vote of the third. The two vote as the members of a new group do.
// A preferred leader would count that vote too, but the Guard ends a preference at any moment.
func (c *cluster) overrule(members []seam.Member) {
	for _, m := range members[1:] {
		c.locked(m.Node, func(fields reflect.Value) {
			isNew, err := seamtest.Field[bool](fields, "initializing")
			c.check(err)
			*isNew = true
		})
	}
	node := members[1].Node
	node.SetObserver(false)
	c.check(node.Campaign())
	c.until("an empty member leads", func() bool { return node.State() == server.Leader })
}
