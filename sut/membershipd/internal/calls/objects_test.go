package calls_test

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
)

//workaround:test object-destroyed
func TestAPutLeavesAReadableObject(t *testing.T) {
	broken := func(chunks ...string) func(*bucket) {
		return func(b *bucket) {
			b.sendChunks("new", chunks...)
			b.refuses(b.sendRecord("new", "abc"))
			b.check(b.purgeChunks("new"))
			b.has("x", "old")
		}
	}
	forBuckets(t, map[string]func(*bucket){
		"missing": broken("a", "c"), "none": broken(), "reordered": broken("a", "c", "b"),
		"overwritten": broken("a", "c", "c"), "twice": broken("a", "b", "b", "c"),
		"full": func(b *bucket) {
			big := strings.Repeat("b", 50_000)
			b.limit(len(big))
			b.sendChunks("new", "a", big, "c")
			b.refuses(b.sendRecord("new", "a"+big+"c"))
			b.has("x", "old")
		},
		"reorderedByAnElection": func(b *bucket) {
			b.accepts(b.sendChunks("new", "a", "c"))
			b.elect()
			broken("b")(b)
		},
		"reorderedBeforeAnElection": func(b *bucket) {
			b.accepts(b.sendChunks("new", "a", "c", "b"))
			b.elect()
			broken()(b)
		},
		"lostAck": func(b *bucket) {
			b.sendChunks("new", "a", "b")
			b.accepts(b.sendRecord("new", "ab"))
			for range 2 {
				if b.purgeChunks("new") == nil {
					b.Fatal("the clean-up has purged the chunks of a stored object")
				}
				b.elect()
			}
			b.has("x", "ab")
		},
		"renamedUnderOtherLeaders": func(b *bucket) { // with three nodes, a former leader returns within four terms
			name := "x"
			for range 4 {
				b.elect()
				b.has(name, "old")
				b.check(b.store.UpdateMeta(b.Context(), name, jetstream.ObjectMeta{Name: name + "x"}))
				name += "x"
				b.elect()
				if b.purgeChunks(b.old.NUID) == nil {
					b.Fatal("the chunks of a renamed object are purged")
				}
			}
			b.has(name, "old")
		},
		"cleanUpMeetsRecord": func(b *bucket) {
			want := "old"
			for i := range 30 {
				nuid := fmt.Sprint("new", i)
				b.accepts(b.sendChunks(nuid, nuid))
				purged := make(chan error)
				go func() { purged <- b.purgeChunks(nuid) }()
				for range i % 5 {
					b.check(servertest.Flush(b.js.Conn()))
				}
				stored := b.answer(b.sendRecord(nuid, nuid)).Error == nil
				if err := <-purged; stored == (err == nil) {
					b.Fatalf("the record is stored: %v; the purge of its chunks: %v", stored, err)
				}
				if stored {
					want = nuid
				}
			}
			b.has("x", want)
		},
	})
}

func TestSoundCallsOfObjectStoresPass(t *testing.T) {
	forBuckets(t, map[string]func(*bucket){
		"acrossAnElection": func(b *bucket) {
			b.accepts(b.sendChunks("new", "a"))
			b.elect()
			b.sendChunks("new", "b")
			b.accepts(b.sendRecord("new", "ab"))
			b.elect()
			b.check(b.purgeChunks(b.old.NUID))
			b.has("x", "ab")
		},
		"largeAndEmpty": func(b *bucket) {
			large := make([]byte, 9<<20)
			_, _ = rand.NewChaCha8([32]byte{}).Read(large)
			for _, content := range [][]byte{large, nil} {
				_, err := b.store.Put(b.Context(), jetstream.ObjectMeta{Name: "x"}, bytes.NewReader(content))
				b.check(err)
				b.has("x", string(content))
			}
			b.holds(b.stream, 1, 76)
		},
		"renameLinkDelete": func(b *bucket) {
			b.check(b.store.UpdateMeta(b.Context(), "x", jetstream.ObjectMeta{Name: "x", Description: "edited"}))
			b.elect()
			b.check(b.store.UpdateMeta(b.Context(), "x", jetstream.ObjectMeta{Name: "y"}))
			b.old.Name = "y"
			_, err := b.store.AddLink(b.Context(), "link", b.old)
			b.check(err)
			b.has("link", "old")
			b.check(b.store.Delete(b.Context(), "y"))
			b.holds(b.stream, 2, 6)
		},
		"recordPurgedFirst": func(b *bucket) {
			b.check(b.purge(b.recordSubject()))
			b.accepts(b.sendRecord(b.old.NUID, "old"))
			b.has("x", "old")
			b.check(b.purge(b.recordSubject()))
			b.check(b.purgeChunks(b.old.NUID))
			b.holds(b.stream, 0, 3)
		},
		"pipelined": func(b *bucket) {
			var answers []*nats.Subscription
			for i := range 50 {
				b.sendChunks(fmt.Sprint(i), fmt.Sprint(i))
				answers = append(answers, b.sendRecord(fmt.Sprint(i), fmt.Sprint(i)))
			}
			var order []uint64
			for _, answer := range answers {
				order = append(order, b.accepts(answer))
			}
			if !slices.IsSorted(order) {
				b.Errorf("the records of one object are stored at %v", order)
			}
		},
		"concurrent": func(b *bucket) {
			const objects = 300
			var running sync.WaitGroup
			for i := range objects {
				running.Go(func() {
					for version := range 2 {
						nuid := fmt.Sprint(i, "-", version)
						if err := b.putKeepingOldChunks(fmt.Sprint("object", i), nuid); err != nil {
							b.Error(err)
						}
					}
					if err := b.purgeChunks(fmt.Sprint(i, "-", 0)); err != nil {
						b.Error(err)
					}
				})
			}
			running.Wait()
			b.holds(b.stream, 2+2*objects, 2+4*objects)
			b.has("object7", "7-1")
		},
		"conditional": func(b *bucket) {
			b.sendChunks("new", "a")
			record := b.record("new", "a")
			record.Header.Set(server.JSExpectedLastSubjSeq, "1")
			b.refuses(b.send(record))
			record.Header = nats.Header{server.JSExpectedLastSeq: {"3"}}
			answer := b.send(record)
			b.sendChunks("next", "b")
			b.accepts(answer)
		},
		"copied": func(b *bucket) {
			b.check(b.api("STREAM.CREATE."+b.stream+"-copy", fmt.Sprintf(`{"name":"%s-copy","mirror":{"name":%[1]q,
				"subject_transforms":[{"src":"$O.%s.>","dest":"$O.%[2]s-copy.>"}]}}`, b.stream, b.name)))
			b.holds(b.stream+"-copy", 2, 2)
		},
	})
}

// A bucket is an object store that begins with the object "x".
type bucket struct {
	*cluster

	name, stream string
	replicas     int
	store        jetstream.ObjectStore
	old          *jetstream.ObjectInfo
}

// forBuckets runs each case with one replica and with three.
func forBuckets(t *testing.T, cases map[string]func(*bucket)) {
	all := map[string]func(*cluster, string){}
	for name, run := range cases {
		for _, replicas := range []int{1, 3} {
			all[fmt.Sprint(name, replicas)] = func(c *cluster, name string) {
				b := &bucket{cluster: c, name: name, stream: "OBJ_" + name, replicas: replicas}
				b.createFrom(b.stream, b.settings(-1))
				b.awaitLeader(nil)
				b.insist("the bucket opens", func(*cluster) (err error) {
					b.store, err = b.js.ObjectStore(b.Context(), name)
					return err
				})
				var err error
				b.old, err = b.store.PutString(b.Context(), "x", "old")
				b.check(err)
				run(b)
			}
		}
	}
	newCluster(t, true).all(all)
}

func (b *bucket) settings(maxBytes int) string {
	return fmt.Sprintf(`{"name":%q,"subjects":["$O.%s.>"],"num_replicas":%d,"discard":"new","allow_rollup_hdrs":true,
		"max_bytes":%d}`, b.stream, b.name, b.replicas, maxBytes)
}

func (b *bucket) limit(maxBytes int) { b.check(b.api("STREAM.UPDATE."+b.stream, b.settings(maxBytes))) }

// awaitLeader returns once publishes reach another leader than the former one.
func (b *bucket) awaitLeader(former *server.Server) (leader *server.Server) {
	b.until("another node leads", func() bool {
		i := slices.IndexFunc(b.servers, func(s *server.Server) bool { return s.JetStreamIsStreamLeader("BUS", b.stream) })
		leader = b.servers[max(i, 0)]
		return i >= 0 && leader != former
	})
	b.everywhere(b.stream, "knows its leader", func(m seam.Machine) bool {
		return m.Node() == nil || !m.Node().Leaderless()
	})
	probe := &nats.Msg{Subject: "$O." + b.name + ".probe", Header: nats.Header{server.JSExpectedStream: {"another"}}}
	servertest.RetryUntil(b, "the leader answers", func(ctx context.Context) bool {
		_, err := b.js.Conn().RequestMsgWithContext(ctx, probe)
		return err == nil
	})
	return leader
}

func (b *bucket) elect() {
	if b.replicas == 1 {
		return
	}
	former := b.awaitLeader(nil)
	b.until("the leader steps down", func() bool {
		if former.JetStreamIsStreamLeader("BUS", b.stream) { // also if it has won again
			_ = former.JetStreamStepdownStream("BUS", b.stream)
			return false
		}
		return slices.ContainsFunc(b.servers, func(s *server.Server) bool {
			return s != former && s.JetStreamIsStreamLeader("BUS", b.stream)
		})
	})
	b.awaitLeader(former)
}

// send does not wait for the answer.
func (b *bucket) send(m *nats.Msg) *nats.Subscription {
	answer, err := b.js.Conn().SubscribeSync(nats.NewInbox())
	b.check(err)
	m.Reply = answer.Subject
	b.check(b.js.Conn().PublishMsg(m))
	return answer
}

func (b *bucket) sendChunks(nuid string, chunks ...string) (last *nats.Subscription) {
	for _, chunk := range chunks {
		last = b.send(&nats.Msg{Subject: "$O." + b.name + ".C." + nuid, Data: []byte(chunk)})
	}
	return last
}

func (b *bucket) recordSubject() string {
	return "$O." + b.name + ".M." + base64.URLEncoding.EncodeToString([]byte("x"))
}

func (b *bucket) record(nuid, content string) *nats.Msg {
	digest := sha256.New()
	digest.Write([]byte(content))
	body, err := json.Marshal(jetstream.ObjectInfo{ObjectMeta: jetstream.ObjectMeta{Name: "x"}, Bucket: b.name,
		NUID: nuid, Size: uint64(len(content)), Digest: jetstream.GetObjectDigestValue(digest)})
	b.check(err)
	return &nats.Msg{Subject: b.recordSubject(), Data: body,
		Header: nats.Header{server.JSMsgRollup: {server.JSMsgRollupSubject}}}
}

func (b *bucket) sendRecord(nuid, content string) *nats.Subscription {
	return b.send(b.record(nuid, content))
}

// putKeepingOldChunks publishes a chunk and its record. The NUID is also the content.
func (b *bucket) putKeepingOldChunks(name, nuid string) error {
	if err := b.js.Conn().Publish("$O."+b.name+".C."+nuid, []byte(nuid)); err != nil {
		return err
	}
	record := b.record(nuid, nuid)
	record.Subject = "$O." + b.name + ".M." + base64.URLEncoding.EncodeToString([]byte(name))
	_, err := b.js.PublishMsg(b.Context(), record)
	return err
}

func (b *bucket) purge(subject string) error {
	return b.api("STREAM.PURGE."+b.stream, fmt.Sprintf(`{"filter":%q}`, subject))
}

func (b *bucket) purgeChunks(nuid string) error { return b.purge("$O." + b.name + ".C." + nuid) }

func (b *bucket) accepts(publish *nats.Subscription) (seq uint64) {
	b.Helper()
	ack := b.answer(publish)
	b.check(ack.ToError())
	return ack.Sequence
}

func (b *bucket) refuses(publish *nats.Subscription) {
	b.Helper()
	if ack := b.answer(publish); ack.Error == nil {
		b.Fatalf("the record is stored at %d", ack.Sequence)
	}
}

// has waits for all replicas, because any of them may serve the download.
func (b *bucket) has(object, want string) {
	b.Helper()
	leader, _ := seam.FindStream(b.awaitLeader(nil), "BUS", b.stream)
	state := leader.Store().State()
	b.holds(b.stream, state.Msgs, state.LastSeq)
	if got, err := b.store.GetString(b.Context(), object); err != nil || got != want {
		b.Fatalf("%s is %.20q, %v; want %.20q", object, got, err, want)
	}
}
