//go:build long

package membershipd

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/membershipd/control"
	"github.com/unibus/unibus/sut/membershipd/internal/seqset"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
	"github.com/unibus/unibus/sut/membershipd/internal/streams"
)

var lastCopySeed = flag.Uint64("last-copy-seed", 1, "of TestNoLastCopyGoes")

// TestNoLastCopyGoes takes messages from any one or two replicas, among real deletions. All replicas must end with
// exactly the messages that no client has deleted.
func TestNoLastCopyGoes(t *testing.T) {
	c := startedCluster(t, func(c *Config) { c.ScrubInterval, c.Encryption.Key = time.Second, replicasKey })
	random := rand.New(rand.NewPCG(*lastCopySeed, 0))
	var all []*comparedStream
	for _, cfg := range []jetstream.StreamConfig{
		{Name: "plain"},
		{Name: "queue", Retention: jetstream.WorkQueuePolicy},
		{Name: "interest", Retention: jetstream.InterestPolicy},
		{Name: "memory", Storage: jetstream.MemoryStorage},
		{Name: "files", MaxBytes: smallBlocks, MaxAge: time.Hour},
		{Name: "bucket", MaxBytes: smallBlocks, MaxMsgsPerSubject: 20},
		{Name: "uneven", MaxBytes: smallBlocks, MaxMsgsPerSubject: 20, MaxMsgs: 100, AllowMsgTTL: true},
	} {
		all = append(all, newComparedStream(t, c, cfg))
	}
	want := map[*comparedStream]seqset.Set{}
	for _, s := range all {
		s.fill(40)
		for range 4 {
			seq := 1 + random.Uint64N(40)
			s.request("MSG.DELETE", fmt.Sprintf(`{"seq":%d}`, seq))
		}
		seq := 1 + random.Uint64N(20)
		s.request("PURGE", fmt.Sprintf(`{"filter":"%s.%d","seq":%d}`, s.cfg.Name, (seq-1)%3, seq+1))
		s.fill(41)
		s.awaitEqual()
		want[s] = s.held(0)
	}
	victims := func() []int { return random.Perm(3)[:1+random.IntN(2)] }
	c.stopAll()
	for _, s := range all[4:] {
		for block := range 3 {
			s.loseBlock(block+1, victims()...)
		}
	}
	c.restartAll()
	for _, s := range all[:4] {
		s.connect(0)
		if s.cfg.Storage == jetstream.MemoryStorage {
			s.sent = 0
			s.fill(41)
			s.awaitEqual()
			want[s] = seqset.Range(1, 41)
		}
		for seq := range want[s].All {
			if random.IntN(6) == 0 {
				s.remove(seq, victims()...)
			}
		}
		s.checkSoon()
	}
	keepsRevocation(t, c)
	for _, s := range all {
		s.awaitHeld(want[s], 0, 1, 2)
		s.awaitEqual()
	}
	c.ready(0, 1, 2)
	for node := range c.nodes {
		untilTrue(t, "nothing is kept aside", func() bool { return all[0].status(node).Kept.Count == 0 })
	}
}

// keepsRevocation has two replicas lose the record that disables a user.
func keepsRevocation(t *testing.T, c *inProcess) {
	_, key := userKey(t)
	admin := c.api(c.admin, 0)
	var revocation control.Change
	untilTrue(t, "a user is added and disabled", func() bool {
		ctx := t.Context()
		_, _ = admin.AddUser(ctx, control.UserAddRequest{Name: "mallory", Key: key, Role: "member"}) // or earlier
		revocation, _ = admin.DisableUser(ctx, "mallory")
		return revocation.Revision > 0
	})
	users := &comparedStream{T: t, c: c, cfg: jetstream.StreamConfig{Name: streams.BucketStream(streams.BucketUsers)}}
	revoked := func() bool {
		return users.held(0).Has(revocation.Revision) && users.held(1).Has(revocation.Revision) &&
			users.held(2).Has(revocation.Revision)
	}
	untilTrue(t, "all have the revocation", revoked)
	users.remove(revocation.Revision, 1, 2)
	untilTrue(t, "all have it again", revoked)
}

// TestTheOperatorDecides has differences that the nodes must not heal by themselves.
func TestTheOperatorDecides(t *testing.T) {
	c := startedCluster(t, nil)
	unclear := newComparedStream(t, c, jetstream.StreamConfig{Name: "unclear"})
	twofold := newComparedStream(t, c, jetstream.StreamConfig{Name: "twofold"})
	old := newComparedStream(t, c, jetstream.StreamConfig{Name: "old"})
	wantControl(t, old.resolve("n1"), control.Conflict)
	wantControl(t, old.resolve("n9"), control.NotFound)

	// One replica has deleted what another has lost.
	unclear.absences(2).AddGaps(seqset.Range(5, 5), nil)
	unclear.deleteOn(5, 1, 2)
	unclear.checkSoon()
	// One has another message at the same sequence.
	other := twofold.member(0, "").Store()
	twofold.must(errors.Join(other.Truncate(9), other.StoreRawMsg("twofold.x", nil, nil, 10, 1, 0, false)))
	twofold.checkSoon()
	unclear.awaitDoubt("cannot tell")
	twofold.awaitDoubt("two histories")
	unclear.awaitHeld(seqset.Range(1, 10), 0)
	unclear.must(errors.Join(unclear.resolve("n1"), twofold.resolve("n1")))
	unclear.awaitHeld(seqset.Range(1, 10), 0, 1, 2)
	twofold.awaitEqual()
	if m, err := twofold.member(2, "").Loader()(10); m == nil || m.Subject != "twofold.x" {
		t.Errorf("the chosen message is %+v: %v", m, err)
	}
	c.ready(0, 1, 2)

	// Two get older copies of the stream and its log, and go on from there.
	dirs := []string{"jetstream/BUS/streams/old", "jetstream/SYS/_js_/" + old.member(0, "").Node.Group()}
	copies := t.TempDir()
	eachDir := func(do func(live, copied string) error) {
		c.stopAll()
		for _, conf := range c.confs[1:] {
			for _, dir := range dirs {
				old.must(do(filepath.Join(conf.DataDir, dir), filepath.Join(copies, conf.Name, dir)))
			}
		}
	}
	eachDir(func(live, copied string) error { return os.CopyFS(copied, os.DirFS(live)) })
	c.restartAll()
	old.connect(0)
	old.fill(40)
	old.awaitEqual()
	term := old.member(0, "").Node.Term()
	eachDir(func(live, copied string) error { return errors.Join(os.RemoveAll(live), os.Rename(copied, live)) })
	c.start(1)
	c.start(2)
	old.connect(2)
	old.connect(1)
	untilTrue(t, "no earlier term can depose the leader", func() bool {
		_, _ = old.member(1, "").Node.StepDown(), old.member(2, "").Node.StepDown() // fails on a follower
		return old.member(1, "").Node.Term() > term+2
	})
	old.fill(42)
	c.start(0)
	old.connect(0)
	old.awaitDoubt("from 11 to 40; the stream has two histories")
	wantControl(t, old.resolve("n1"), control.Conflict)
	old.must(old.resolve("n2"))
	old.awaitHeld(seqset.Range(1, 12), 0, 1, 2)
	old.awaitEqual()
	c.ready(0, 1, 2)
}

// TestAFenceOutlastsAPeer stops one of the two replicas that have outvoted the third. The remaining two are tied, and
// the tie must not move the fence to the replica that was in the majority.
func TestAFenceOutlastsAPeer(t *testing.T) {
	c := startedCluster(t, nil)
	s := newComparedStream(t, c, jetstream.StreamConfig{Name: "tied"})
	s.lead(1, "")
	s.absences(2).AddGaps(seqset.Range(5, 5), nil) // an ambiguity keeps n1 from being resynced
	s.deleteOn(5, 1, 2)
	s.checkSoon()
	s.awaitDoubt("cannot tell")
	c.stop(2)
	var outvoted, inMajority string
	untilTrue(t, "two replicas are compared", func() bool {
		outvoted = s.in(s.status(0).Differ)
		inMajority = s.in(s.status(1).Differ)
		return outvoted == "" || strings.Contains(outvoted, "2 of 3 replicas answer")
	})
	if outvoted == "" || inMajority != "" {
		t.Errorf("only n1 should differ, but n1 reports %q and n2 reports %q", outvoted, inMajority)
	}
}

// smallBlocks is a max_bytes that gives a stream blocks of 32 KB.
const smallBlocks = 127_000

func startedCluster(t *testing.T, change func(*Config)) *inProcess {
	if testing.Short() {
		t.Skip("starts a cluster")
	}
	t.Parallel()
	c := newInProcess(t, change)
	c.startAll()
	return c
}

func (c *inProcess) stopAll() {
	var all sync.WaitGroup
	for node := range c.nodes {
		all.Go(func() { c.stop(node) })
	}
	all.Wait()
}

func (c *inProcess) restartAll() {
	for node := range c.nodes {
		c.start(node)
	}
	for _, node := range c.nodes {
		untilTrue(c.t, "the node serves", func() bool { return node.evaluator.View().Serves })
	}
}

// connect waits until a node runs, and sends the next requests through it.
func (s *comparedStream) connect(node int) {
	untilTrue(s, "the node runs", func() bool { return s.c.nodes[node].running.Load() != nil })
	js := servertest.JetStream(s, s.c.nodes[node].running.Load().Bus)
	s.js = js
}

// fill publishes up to a count. Nine of these messages fill a small block.
func (s *comparedStream) fill(count int) {
	s.padding = 3400
	servertest.RetryUntil(s, "the messages are stored", func(ctx context.Context) bool {
		for before := -1; before < s.sent && s.sent < count; {
			before = s.sent
			s.publish(ctx)
		}
		return s.sent == count
	})
}

// request repeats a call of the stream's API until it is answered.
func (s *comparedStream) request(verb, body string) {
	servertest.RetryUntil(s, verb+" is answered", func(ctx context.Context) bool {
		_, err := s.js.Conn().RequestWithContext(ctx, "$JS.API.STREAM."+verb+"."+s.cfg.Name, []byte(body))
		return err == nil
	})
}

// loseBlock takes a block from stopped nodes. As after a kill, no index tells.
func (s *comparedStream) loseBlock(number int, nodes ...int) {
	for _, node := range nodes {
		dir := filepath.Join(s.c.confs[node].DataDir, "jetstream/BUS/streams", s.cfg.Name, "msgs")
		s.must(errors.Join(os.Remove(fmt.Sprintf("%s/%d.blk", dir, number)), os.RemoveAll(dir+"/index.db")))
	}
}

func (s *comparedStream) held(node int) seqset.Set {
	held, err := seqset.InStore(s.member(node, "").Store())
	s.must(err)
	return held
}

func (s *comparedStream) awaitHeld(want seqset.Set, nodes ...int) {
	s.Helper()
	for _, node := range nodes {
		if !servertest.Eventually(func() bool { return slices.Equal(s.held(node), want) }) {
			s.Fatalf("n%d has %v of %s, want %v; %+v", node+1, s.held(node), s.cfg.Name, want, s.status(node))
		}
	}
}

// awaitDoubt waits until the first node is unhealthy, names the command, and has kept its messages aside.
func (s *comparedStream) awaitDoubt(why string) {
	s.Helper()
	untilTrue(s, "n1 asks about "+s.cfg.Name, func() bool {
		view := s.c.nodes[0].evaluator.View()
		return !view.Ready && s.in(s.status(0).Kept) != "" && slices.ContainsFunc(view.Data.Behind.First,
			func(reason string) bool {
				return strings.Contains(reason, why) && strings.Contains(reason, "membershipd resolve BUS/"+s.cfg.Name)
			})
	})
}

func (s *comparedStream) resolve(keep string) (err error) {
	admin := s.c.api(s.c.admin, 1)
	defer admin.Close()
	untilTrue(s, "the cluster answers", func() bool {
		ctx, cancel := context.WithTimeout(s.Context(), servertest.WaitTimeout)
		defer cancel()
		err = admin.Resolve(ctx, control.ResolveRequest{Stream: "BUS/" + s.cfg.Name, Keep: keep})
		e, refused := errors.AsType[*control.Error](err)
		return !refused || e.Code != control.Unavailable && e.Code != control.Unknown
	})
	return err
}
