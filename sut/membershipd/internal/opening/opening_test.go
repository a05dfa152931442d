package opening_test

import (
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/logger"
	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/sut/membershipd/internal/opening"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
	"github.com/unibus/unibus/sut/store"
)

// node is a server with the stream S. It is also that server's log.
type node struct {
	server.Logger

	t       *testing.T
	dir     string
	keys    store.Keys
	streams opening.Streams // nil for a plain nats-server
	srv     *server.Server
	nc      *nats.Conn
	js      nats.JetStreamContext
}

func (n *node) must(_ any, err error) {
	n.t.Helper()
	if err != nil {
		n.t.Fatal(err)
	}
}

func (n *node) Noticef(format string, _ ...any) {
	var err error
	switch {
	case strings.Contains(format, "Starting restore"):
		err = n.streams.RestoreMetadata("$G", "S")
	case strings.Contains(format, "Restored"):
		err = n.streams.FinishOpening(n.srv, "$G", "S")
	}
	if err != nil {
		n.t.Error(err)
	}
}

func (n *node) start() {
	o := servertest.Standalone(n.dir)
	o.JetStreamKey = n.keys.Key
	n.Logger = logger.NewTestLogger("", false)
	servertest.Start(n.t, o, func(srv *server.Server) error {
		n.srv = srv
		srv.SetLogger(n, false, false)
		return nil
	})
	n.nc = servertest.Connect(n.t, n.srv)
	var err error
	n.js, err = n.nc.JetStream(nats.MaxWait(servertest.WaitTimeout))
	n.must(nil, err)
}

func (n *node) put(subject string, header ...string) {
	m := nats.NewMsg(subject)
	for i := 0; i < len(header); i += 2 {
		m.Header.Set(header[i], header[i+1])
	}
	n.must(n.js.PublishMsg(m))
}

func (n *node) info() *nats.StreamInfo {
	info, err := n.js.StreamInfo("S", &nats.StreamInfoRequest{SubjectsFilter: ">"})
	n.must(nil, err)
	return info
}

func (n *node) untilLeft(msgs uint64) {
	servertest.WaitUntil(n.t, fmt.Sprint(msgs, " messages are left"), func() bool { return n.info().State.Msgs == msgs })
}

// crash returns a node with the files of this one, without indexes and without the last bytes.
func (n *node) crash(unwritten int64) *node {
	next := &node{t: n.t, dir: n.t.TempDir(), keys: n.keys}
	n.must(nil, os.CopyFS(next.dir, os.DirFS(n.dir)))
	s, _ := n.keys.Find(next.dir, "$G/S", false)
	n.must(nil, s.DropCaches())
	n.must(nil, os.Chtimes(filepath.Join(s.Dir, "meta.inf"), time.Time{}, s.Config.Created))
	if unwritten > 0 {
		info, err := os.Stat(s.Block(1).Path)
		n.must(nil, err)
		n.must(nil, os.Truncate(s.Block(1).Path, info.Size()-unwritten))
	}
	return next
}

func hotKey(n *node) {
	n.put("cold")
	for range 20 {
		n.put("hot")
	}
}

const tombstone = 30

var starts = map[string]struct {
	config    string
	fill      func(*node)
	unwritten int64
}{
	"max_bytes": {`"max_msgs_per_subject":1,"max_bytes":300`, hotKey, 0},
	"max_msgs": {`"max_msgs_per_subject":1,"max_msgs":2`, func(n *node) {
		n.put("evicted")
		hotKey(n)
	}, 0},
	"never": {`"max_age":100000000,"allow_msg_ttl":true`, func(n *node) {
		n.put("stays", "Nats-TTL", "never")
		n.put("expires")
		n.untilLeft(1)
	}, 0},
	"roll-up": {`"allow_rollup_hdrs":true`, func(n *node) {
		n.put("other")
		n.put("key")
		n.put("key", "Nats-Rollup", "sub")
	}, tombstone},
	"schedule": {`"allow_msg_schedules":true`, func(n *node) {
		n.put("plan", "Nats-Schedule", "@at 2100-01-01T00:00:00Z", "Nats-Schedule-Target", "job")
		n.put("job", "Nats-Scheduler", "plan", "Nats-Schedule-Next", "purge")
	}, tombstone},
}

//workaround:test open-limits
func TestAStartKeepsTheMessages(t *testing.T) {
	t.Parallel()
	for name, tc := range starts {
		for _, key := range []string{"", "encrypted"} {
			t.Run(name+" "+key, func(t *testing.T) {
				t.Parallel()
				n := &node{t: t, dir: t.TempDir(), keys: store.Keys{Key: key}}
				n.start()
				n.create(tc.config)
				tc.fill(n)
				want, reserved := n.info(), n.reserved()
				n.srv.Shutdown()
				next := n.crash(tc.unwritten)
				n.must(nil, opening.RewriteChanged(filepath.Join(next.dir, server.JetStreamStoreDir), time.Time{}))
				for range 2 { // the first start ends in a crash
					var err error
					n.must(nil, store.Keys{}.FinishRepairs(next.dir))
					next.streams, err = opening.Prepare(next.keys, next.dir, nil)
					n.must(nil, err)
				}
				next.start()
				got := next.info()
				if !reflect.DeepEqual(got.State.Subjects, want.State.Subjects) || !reflect.DeepEqual(got.Config, want.Config) {
					t.Errorf("got  %+v\nwant %+v", got, want)
				}
				if next.reserved() != reserved || next.meta() != n.meta() {
					t.Errorf("it reserves %d bytes, want %d; or its stored metadata have changed", next.reserved(), reserved)
				}
			})
		}
	}
}

// TestErasedEndOfABlock has a block with an expired message, a live one and an erased one. A second block follows.
//
//workaround:test block-times
func TestErasedEndOfABlock(t *testing.T) {
	t.Parallel()
	for name, fields := range map[string]string{"max_age": `,"max_age":3600000000000`, "no limit": ""} {
		t.Run(name, func(t *testing.T) {
			n := &node{t: t, dir: t.TempDir()}
			n.start()
			n.create(`"max_bytes":127000,"duplicate_window":3600000000000` + fields)
			m, _ := seam.FindStream(n.srv, "$G", "S")
			config := m.Config()
			config.MaxAge = 0 // until the crash
			stored, _ := n.keys.Find(n.dir, "$G/S", false)
			meta := t.TempDir()
			n.must(nil, os.CopyFS(meta, os.DirFS(stored.Dir)))
			n.must(nil, m.Store().UpdateConfig(&config))
			for i, age := range []time.Duration{2 * time.Hour, 0, 0, 0} {
				header := fmt.Appendf(nil, "NATS/1.0\r\nNats-Msg-Id: %d\r\n\r\n", i+1)
				at := time.Now().Add(-age).UnixNano()
				n.must(nil, m.Store().StoreRawMsg("a", header, make([]byte, 10_000), uint64(i+1), at, 0, false))
			}
			n.must(m.Store().EraseMsg(3))
			n.srv.Shutdown()
			for _, file := range []string{"meta.inf", "meta.sum"} {
				n.must(nil, os.Rename(filepath.Join(meta, file), filepath.Join(stored.Dir, file)))
			}
			next := n.crash(0)
			var err error
			next.streams, err = opening.Prepare(next.keys, next.dir, nil)
			n.must(nil, err)
			next.start()
			_, missing := next.js.GetMsg("S", 2)
			ack, err := next.js.Publish("a", nil, nats.MsgId("2"))
			n.must(nil, err)
			if missing != nil || !ack.Duplicate {
				t.Errorf("message 2: %v, its id is known: %t", missing, ack.Duplicate)
			}
		})
	}
}

func (n *node) create(fields string) {
	n.must(n.nc.Request("$JS.API.STREAM.CREATE.S", fmt.Appendf(nil, `{"name":"S","subjects":["*"],%s}`, fields),
		servertest.WaitTimeout))
}

func (n *node) reserved() uint64 {
	info, err := n.srv.Jsz(nil)
	n.must(nil, err)
	return info.ReservedStore
}

func (n *node) meta() string {
	s, _ := n.keys.Find(n.dir, "$G/S", false)
	return fmt.Sprint(s.Config, s.Err)
}

// TestEmptiedBlock empties the second block, which stays for its tombstone of a message in the first. The server
// restarts, and crashes later.
//
//workaround:test block-forgotten
func TestEmptiedBlock(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		deleted  []uint64 // after the restart
		want     uint64
		unlisted bool // an earlier start has forgotten the block
	}{
		"its tombstone counts":        {nil, 6, false},
		"its messages stay deleted":   {[]uint64{1, 3, 7, 8, 9}, 1, false},
		"an older server has left it": {[]uint64{1, 3, 7, 8, 9}, 1, true},
	} {
		for _, key := range []string{"", "encrypted"} {
			t.Run(name+" "+key, func(t *testing.T) {
				n := &node{t: t, dir: t.TempDir(), keys: store.Keys{Key: key}}
				publish := func(messages int) {
					for range messages {
						n.must(n.js.Publish("a", make([]byte, 10_000)))
					}
				}
				remove := func(seqs ...uint64) {
					for _, seq := range seqs {
						n.must(nil, n.js.DeleteMsg("S", seq))
					}
				}
				n.start()
				n.create(`"max_bytes":127000`) // three messages in a block
				publish(5)
				remove(2)
				publish(4)
				stored, _ := n.keys.Find(n.dir, "$G/S", false)
				second, err := os.ReadFile(stored.Block(2).Path)
				n.must(nil, err)
				remove(4, 5, 6)
				m, _ := seam.FindStream(n.srv, "$G", "S")
				end := seam.AppenderOf(m.Store())
				n.must(nil, end.WriteTombstone(6)) // as package replay does, for the last message of a block
				n.srv.Shutdown()
				if tc.unlisted { // as by nats-server 2.15.3, which also keeps the deleted messages in the file
					n.must(nil, os.Remove(stored.Block(2).Path))
					n.start()
					n.srv.Shutdown()
					n.must(nil, os.WriteFile(stored.Block(2).Path, second, 0o600))
				}
				n.streams, err = opening.Prepare(n.keys, n.dir, nil)
				n.must(nil, err)
				n.start()
				publish(1)
				remove(tc.deleted...)
				n.srv.Shutdown()
				next := n.crash(0)
				if next.start(); next.info().State.Msgs != tc.want {
					t.Errorf("got %+v, want %d messages", next.info().State, tc.want)
				}
			})
		}
	}
}

// The server numbers its blocks from 1 again if all messages have expired at a start.
func TestABlockAfterAllOthersIsRemoved(t *testing.T) {
	t.Parallel()
	n := &node{t: t, dir: t.TempDir()}
	n.start()
	n.create(`"max_bytes":127000`)
	n.put("a")
	stored, _ := n.keys.Find(n.dir, "$G/S", false)
	n.must(nil, os.WriteFile(stored.Block(60).Path, nil, 0o600))
	opened, err := seam.FindOpened(n.srv, "$G", "S")
	n.must(nil, err)
	n.must(opened.AdoptBlocks([]uint32{1, 60}))
	if left, err := stored.BlockNumbers(); err != nil || !reflect.DeepEqual(left, []uint32{1}) {
		t.Errorf("the blocks are %v (%v)", left, err)
	}
}
