package groupcommit_test

import (
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/internal/mark"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
)

// quiet is the time in which nothing may happen. The shortest TTL ends within it.
const quiet = 1300 * time.Millisecond

//workaround:test group-commit
func TestWaitingWritesShareASync(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]config{
		"plain": {}, "ring": {MaxMsgs: 10}, "bucket": {MaxMsgsPerSubject: 1}, "aged": {MaxAge: time.Hour},
		"queue": {Retention: jetstream.WorkQueuePolicy},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			n := newNode(t, c)
			var alone atomic.Int64
			seam.AfterUpdates(n.replica.Store(), func(int64, uint64, string) {
				if _, unwritten := n.files(); unwritten == 0 {
					alone.Add(1)
				}
			})
			n.ask(publishes(100))
			if c.Retention == jetstream.WorkQueuePolicy {
				n.ask(n.fetchAcks(99))
			}
			if alone.Load() > 0 || n.groups() > 2 {
				t.Errorf("%d changes had a sync of their own, and the others took %d", alone.Load(), n.groups())
			}
		})
	}
}

func TestOtherWritesKeepTheirOwnSync(t *testing.T) {
	t.Parallel()
	n := newNode(t, config{})
	for range 5 {
		n.ask(publishes(1))
	}
	resume := n.streams.Pause(n.replica)
	n.ask(publishes(5))
	resume()
	_, err := n.js.UpdateStream(t.Context(), config{Name: "S", Subjects: []string{"s.*"}, AllowMsgSchedules: true})
	n.must(err)
	n.ask(publishes(5))
	n.ask(publishes(5))
	if n.groups() > 0 {
		t.Errorf("%d groups of a single client, in a pause, or with schedules", n.groups())
	}
}

// A power failure can bring the file of an emptied block back.
func TestOnlyJobOfABlockGetsATombstone(t *testing.T) {
	t.Parallel()
	n := newNode(t, config{MaxBytes: 100_000, Retention: jetstream.WorkQueuePolicy})
	large := &nats.Msg{Subject: "s.0", Data: make([]byte, 20_000)}
	n.ask([]*nats.Msg{large, large})
	n.ask(n.fetchAcks(1))
	if _, unwritten := n.files(); unwritten > 0 || !n.end.TombstonesSince(1).Has(1) {
		t.Errorf("the tombstones are %v, and %d bytes are unwritten", n.end.TombstonesSince(1), unwritten)
	}
}

func TestNothingLeavesOrExpiresDuringAGroup(t *testing.T) {
	t.Parallel()
	n := newNode(t, config{AllowMsgTTL: true, MaxAge: time.Hour, RePublish: &jetstream.RePublish{Destination: "copy.>"}})
	copies, err := n.js.Conn().SubscribeSync("copy.s.1")
	n.must(err)
	store := n.replica.Store()
	seam.AfterUpdates(store, func(msgs int64, seq uint64, _ string) {
		if msgs < 0 || seq != 5 {
			return
		}
		await.Sleep(t.Context(), quiet)
		sent, _, _ := copies.Pending()
		_, expired := store.LoadMsg(4, nil)
		_, unannounced := os.Stat(mark.GroupCommitFile(n.end.Dir()))
		if sent > 0 || expired != nil || unannounced != nil {
			t.Errorf("%d messages have left; %v; %v", sent, expired, unannounced)
		}
	})
	msgs := publishes(6)
	msgs[3].Header = nats.Header{server.JSMessageTTL: {"1s"}}
	n.ask(msgs)
	servertest.WaitUntil(t, "the message has expired", func() bool { return store.State().Msgs == 5 })
	servertest.WaitUntil(t, "the note for the next start is gone", func() bool {
		_, err := os.Stat(mark.GroupCommitFile(n.end.Dir()))
		return err != nil
	})
}

func TestExpiryThatMeetsAGroupFollowsIt(t *testing.T) {
	t.Parallel()
	n := newNode(t, config{MaxAge: quiet / 2})
	store := n.replica.Store()
	seam.AfterUpdates(store, func(msgs int64, seq uint64, _ string) {
		if _, unwritten := n.files(); msgs < 0 && unwritten > 0 {
			t.Errorf("message %d expires during a group", seq)
		}
		if msgs > 0 && seq == 3 {
			await.Sleep(t.Context(), quiet)
		}
	})
	n.ask(publishes(1))
	n.ask(publishes(5))
	servertest.WaitUntil(t, "all has expired", func() bool { return store.State().Msgs == 0 })
}

// A server without group commit gets the same seeded writes.
func TestGroupsChangeNoResultAndNoEarlierBlock(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		config
		subjects, size int
	}{
		"bytes":     {config{MaxBytes: 70_000}, 5, 3000},
		"messages":  {config{MaxBytes: 120_000, MaxMsgs: 30}, 5, 3000},
		"bucket":    {config{MaxBytes: 120_000, MaxMsgsPerSubject: 1, Discard: jetstream.DiscardNew}, 20, 3000},
		"all":       {config{MaxBytes: 70_000, MaxMsgs: 45, MaxMsgsPerSubject: 3, AllowRollup: true}, 20, 3000},
		"batches":   {config{MaxBytes: 70_000, AllowAtomicPublish: true}, 5, 3000},
		"compacted": {config{MaxMsgsPerSubject: 1}, 100, 60_000},
		"queue":     {config{MaxBytes: 120_000, Retention: jetstream.WorkQueuePolicy}, 5, 2000},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			write := func(n *node) (results []string) {
				random := rand.New(rand.NewPCG(1, 2))
				for range 8 {
					results = append(results, n.ask(randomPublishes(random, c.config, c.subjects, c.size))...)
					if c.Retention == jetstream.WorkQueuePolicy {
						acks := n.fetchAcks(int(n.replica.Store().State().Msgs))
						random.Shuffle(len(acks), func(i, j int) { acks[i], acks[j] = acks[j], acks[i] })
						n.ask(append(acks, acks[0]))
					}
					state := n.replica.Store().State()
					results = append(results, fmt.Sprint(state.FirstSeq, state.LastSeq, state.Bytes, state.Deleted))
				}
				return results
			}
			n := newNode(t, c.config)
			n.watchEarlierBlocks()
			got, want := write(n), write(newNode(t, c.config, workaround.GroupCommit.String()))
			if !slices.Equal(got, want) || n.groups() == 0 {
				t.Errorf("%d groups give\n%v\nand not\n%v", n.groups(), got, want)
			}
		})
	}
}

func randomPublishes(random *rand.Rand, c config, subjects, size int) (msgs []*nats.Msg) {
	const count = 50
	for i := range count {
		m := nats.NewMsg(fmt.Sprint("s.", random.IntN(subjects)))
		m.Data = make([]byte, random.IntN(size))
		switch n := random.IntN(30); {
		case n == 0:
			m.Header.Set(server.JSMsgRollup, server.JSMsgRollupSubject)
		case n == 1:
			m.Header.Set(server.JSExpectedLastSubjSeq, "0")
		case n == 2:
			m.Header.Set(server.JSMsgId, "once")
		case c.AllowAtomicPublish && (n == 3 || i == count-1): // a group may follow the last one at once
			m.Header = nats.Header{server.JSBatchId: {"b"}, server.JSBatchSeq: {"1"}, server.JSBatchCommit: {"1"}}
		}
		msgs = append(msgs, m)
	}
	return msgs
}

// watchEarlierBlocks fails the test if a block comes, goes or shrinks before the reason for that is on disk.
func (n *node) watchEarlierBlocks() {
	before, _ := n.files()
	afterBatch := false
	seam.AfterUpdates(n.replica.Store(), func(_ int64, seq uint64, _ string) {
		now, unwritten := n.files()
		if afterBatch { // the server ends it with a sync that compacts blocks, and reports no update for that
			before = now
		}
		if unwritten > mark.MaxGroupCommitBytes || unwritten > 0 && now != before {
			n.Errorf("at sequence %d, with %d bytes unwritten, the blocks\n%s\nbecome\n%s", seq, unwritten, before, now)
		}
		before, afterBatch = now, !n.end.SyncsEachWrite()
	})
}
