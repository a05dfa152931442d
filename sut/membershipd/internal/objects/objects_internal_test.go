package objects

import (
	"encoding/json"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// newBucket guards the publishes to the bucket "b".
func newBucket(t *testing.T) (*Bucket, jetstream.JetStream, jetstream.ObjectStore) {
	srv := servertest.Start(t, servertest.Standalone(t.TempDir()))
	js := servertest.JetStream(t, servertest.Connect(t, srv))
	store, err := js.CreateObjectStore(t.Context(), jetstream.ObjectStoreConfig{Bucket: "b"})
	must(t, err)
	replica, _ := seam.MachineOf(srv, server.DEFAULT_GLOBAL_ACCOUNT, "OBJ_b")
	return Guard(replica, nil), js, store
}

func (b *Bucket) remembered() int {
	b.uploads.mu.Lock()
	defer b.uploads.mu.Unlock()
	return len(b.uploads.open)
}

func TestRecordsOfAnyClient(t *testing.T) {
	_, js, _ := newBucket(t)
	const abc = "ungWv48Bz-pBQUDeXa4iI7ADYaOWF3qctBD_YfIAFa0"
	for i, c := range []struct {
		fields  string
		accepts []string // of the contents below
	}{
		{`"size":3,"digest":"SHA-256=` + abc + `="`, []string{"abc"}},
		{`"size":3,"digest":"sha-256=` + abc + `","options":{"link":null}`, []string{"abc"}},
		{`"size":3,"digest":"SHA-256=ungWv48Bz+pBQUDeXa4iI7ADYaOWF3qctBD/YfIAFa0=","mtime":""`, []string{"abc"}},
		{`"size":3,"digest":"SHA-256=` + abc + `\u003d","chunks":7,"options":null`, []string{"abc"}},
		{`"size":3,"digest":"SHA-256=ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad"`,
			[]string{"abc", "cba"}},
		{`"size":3,"digest":"BLAKE3=` + abc + `"`, []string{"abc", "cba"}},
		{`"size":3`, []string{"abc", "cba"}},
		{`"size":3,"deleted":true`, []string{"abc", "cba", "ab"}},
		{`"size":3,"options":{"link":{"bucket":"other"}}`, []string{"abc", "cba", "ab"}},
		{`no JSON`, []string{"abc", "cba", "ab"}},
	} {
		var accepted []string
		for _, content := range []string{"abc", "cba", "ab"} {
			nuid := fmt.Sprint(content, i)
			must(t, js.Conn().Publish("$O.b.C."+nuid, []byte(content)))
			if _, err := js.Publish(t.Context(), "$O.b.M.x", fmt.Appendf(nil, `{"nuid":%q,%s}`, nuid, c.fields)); err == nil {
				accepted = append(accepted, content)
			}
		}
		if !slices.Equal(accepted, c.accepts) {
			t.Errorf("%s is accepted for %q, want %q", c.fields, accepted, c.accepts)
		}
	}
}

func TestAbandonedUploadsAreBounded(t *testing.T) {
	b, js, store := newBucket(t)
	for i := range 2 * maxIdle {
		must(t, js.Conn().Publish(fmt.Sprint("$O.b.C.", i), nil))
	}
	_, err := store.PutBytes(t.Context(), "beyond the limit", make([]byte, 3*readAheadEvery))
	must(t, err)
	servertest.Until(t, "only the limit is remembered", func() bool { return b.remembered() == maxIdle })

	b.uploads.forgetIdle(time.Now().Add(2 * forgetAfter))
	_, err = store.PutBytes(t.Context(), "finished", make([]byte, 3*readAheadEvery))
	must(t, err)
	servertest.Until(t, "nothing is remembered", func() bool { return b.remembered() == 0 && b.waiting.Load() == 0 })
}

func TestWaitingRecordsAreBounded(t *testing.T) {
	b, js, _ := newBucket(t)
	const size = 1<<20 - waiterSize - 100
	answers, err := js.Conn().SubscribeSync(nats.NewInbox())
	must(t, err)
	b.replica.Writes().Lock()
	for range maxWaiting>>20 + 3 {
		must(t, js.Conn().PublishRequest("$O.b.M.x", answers.Subject, make([]byte, size)))
	}
	err = servertest.Flush(js.Conn())
	b.replica.Writes().Unlock()
	must(t, err)
	refused := 0
	for range maxWaiting>>20 + 3 {
		var ack server.JSPubAckResponse
		m, err := answers.NextMsg(servertest.Patience)
		must(t, err)
		must(t, json.Unmarshal(m.Data, &ack))
		if server.IsNatsErr(ack.ToError(), server.JSStreamTooManyRequests) {
			refused++
		}
	}
	if refused != 3 {
		t.Errorf("%d records are refused, want the 3 beyond the limit", refused)
	}
}

// The digests are wrong, as in a bucket that a faulty client has filled. Only a read of the chunks would show that.
func TestARenameReadsNoChunks(t *testing.T) {
	b, js, _ := newBucket(t)
	for nuid, age := range map[string]time.Duration{"old": 2 * putOverAfter, "young": 0} {
		body := fmt.Appendf(nil, `{"nuid":%q,"size":1,"chunks":1,"digest":"SHA-256=%043d="}`, nuid, 0)
		at, seq := time.Now().Add(-age).UnixNano(), b.store.State().LastSeq
		must(t, b.store.StoreRawMsg("$O.b.C."+nuid, nil, []byte("a"), seq+1, at, 0, false))
		must(t, b.store.StoreRawMsg("$O.b.M."+nuid, nil, body, seq+2, at, 0, false))
		_, err := js.Publish(t.Context(), "$O.b.M.renamed-"+nuid, body)
		must(t, err)
	}
}
