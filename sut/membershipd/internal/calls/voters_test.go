package calls_test

import (
	"fmt"
	"reflect"
	"slices"
	"sync"
	"testing"
	"unsafe"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/seam/seamtest"
)

//workaround:test stray-voters
func TestScaleDownOvertakesANewVoter(t *testing.T) {
	newCluster(t, true).all(map[string]func(*cluster, string){
		"overtaken": func(c *cluster, name string) { c.overtakeVoter(name, func(server.RaftNode) {}) },
		"replaced": func(c *cluster, name string) {
			c.overtakeVoter(name, func(node server.RaftNode) {
				c.check(node.StepDown())
				c.locked(node, func(fields reflect.Value) { removePeer(fields.Addr().UnsafePointer(), node.ID()) })
			})
		},
	})
}

// The first member has missed the removal of a node, and the others have restarted.
//
//workaround:test stray-voters
func TestTheLastLogHasARemovedVoter(t *testing.T) {
	t.Parallel()
	for _, size := range []int{3, 5} {
		t.Run(fmt.Sprint(size), func(t *testing.T) {
			c := clusterOf(t, size, true)
			c.create("S", fmt.Sprintf(`%s,"num_replicas":%d`, inMemory, size))
			c.publish("S", "ab")
			c.holds("S", 2, 2)
			members := c.outlive("S", "")
			c.locked(members[0].Node, func(fields reflect.Value) { addPeer(fields.Addr().UnsafePointer(), "departed") })
			for _, m := range members {
				m.Node.SetObserver(false)
			}
			c.publish("S", "c")
			c.holds("S", 3, 3)
			c.until("the voter is gone", func() bool {
				return !slices.ContainsFunc(members, func(m seam.Member) bool { return len(m.Node.VotingPeerNames()) != size })
			})
			c.until("empty logs cannot elect the first member again", func() (done bool) {
				c.locked(members[0].Node, func(fields reflect.Value) { done = !fields.FieldByName("maybeLeader").Bool() })
				return done
			})
		})
	}
}

//go:linkname addPeer github.com/nats-io/nats-server/v2/server.(*raft).addPeer
func addPeer(raft unsafe.Pointer, id string)

//go:linkname removePeer github.com/nats-io/nats-server/v2/server.(*raft).removePeer
func removePeer(raft unsafe.Pointer, id string)

func (c *cluster) locked(node server.RaftNode, f func(fields reflect.Value)) {
	fields := reflect.ValueOf(node).Elem()
	lock, err := seamtest.Field[sync.RWMutex](fields, "RWMutex")
	c.check(err)
	lock.Lock()
	defer lock.Unlock()
	f(fields)
}

// overtakeVoter scales a stream up, and down again once a peer votes. Then it calls f with the first member.
func (c *cluster) overtakeVoter(name string, f func(server.RaftNode)) {
	const single = `,"num_replicas":1`
	c.create(name, single)
	c.publish(name, "ab")
	// The leader of a new group takes no step towards its peers before this function returns.
	elected, resume := make(chan server.RaftNode, 1), make(chan struct{})
	c.onElection.Store(name, func(node server.RaftNode) {
		elected <- node
		<-resume
	})
	edit := func(more string) {
		c.check(c.js.Conn().PublishRequest("$JS.API.STREAM.UPDATE."+name, "nobody", []byte(settings(name, more))))
	}
	func() {
		defer close(resume)
		edit("")
		c.until("the group has a leader", func() bool { return len(elected) > 0 })
		node := <-elected
		other := slices.IndexFunc(c.servers, func(srv *server.Server) bool { return srv.NodeName() != node.ID() })
		c.check(node.ProposeAddPeer(c.servers[other].NodeName()))
		c.until("the peer votes", node.MembershipChangeInProgress)
		edit(single)
		f(node)
	}()
	c.everywhere(name, "runs without Raft", func(m seam.Machine) bool { return m.Group() == nil })
	c.publish(name, "c")
	c.check(c.edit(name, ""))
	c.holds(name, 3, 3)
	c.healthy()
}

// TestNewMembersElectALeader puts all members into a state in which they wait for a leader to confirm them.
//
//workaround:test stray-voters
func TestNewMembersElectALeader(t *testing.T) {
	leaderless := func(bar func(c *cluster, node server.RaftNode, fields reflect.Value)) func(*cluster, string) {
		return func(c *cluster, name string) {
			c.create(name, "")
			c.publish(name, "a")
			c.holds(name, 1, 1)
			for _, node := range c.dismissLeader(name) {
				c.locked(node, func(fields reflect.Value) { bar(c, node, fields) })
				node.SetObserver(false)
			}
			c.publish(name, "b")
			c.holds(name, 2, 2)
		}
	}
	newCluster(t, true).all(map[string]func(*cluster, string){
		"restarted": leaderless(func(c *cluster, _ server.RaftNode, fields reflect.Value) {
			scaleUp, err := seamtest.Field[bool](fields, "scaleUp")
			c.check(err)
			*scaleUp = true
		}),
		"uncommitted": leaderless(func(c *cluster, node server.RaftNode, fields reflect.Value) {
			field := fields.FieldByName("membChange")
			change := reflect.New(field.Type().Elem())
			peer, err := seamtest.Field[string](change.Elem(), "peer")
			c.check(err)
			*peer = node.ID()
			reflect.NewAt(field.Type(), field.Addr().UnsafePointer()).Elem().Set(change)
		}),
	})
}

// dismissLeader makes observers of all members of a stream's group, and returns them.
func (c *cluster) dismissLeader(name string) (nodes []server.RaftNode) {
	for _, srv := range c.servers {
		m, _ := seam.FindStream(srv, "BUS", name)
		nodes = append(nodes, m.Group())
		m.Group().SetObserver(true)
	}
	c.until("no member leads", func() bool {
		return !slices.ContainsFunc(nodes, func(node server.RaftNode) bool { return node.StepDown() == nil })
	})
	return nodes
}
