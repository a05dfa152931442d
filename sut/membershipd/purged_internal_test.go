package membershipd

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
	"github.com/unibus/unibus/sut/store"
)

const secretValue = "a value that must not return"

// A secretBucket is a stream with small blocks. Its key "secret" has two values, which are the only live messages of
// their block. That block also has tombstones for the first block, so nats-server cannot delete its file.
type secretBucket struct {
	*drawnStream

	secrets []uint64 // the sequences of the two values
}

// secretRemovals are the ways to remove both values.
var secretRemovals = map[string]func(*secretBucket){
	"rollup": func(b *secretBucket) {
		b.put("secret", "", nats.Header{server.JSMsgRollup: {server.JSMsgRollupSubject}})
	},
	"purge": func(b *secretBucket) {
		b.remove(func(ctx context.Context, s jetstream.Stream) error {
			return s.Purge(ctx, jetstream.WithPurgeSubject(b.cfg.Name+".secret"))
		})
	},
	"delete": func(b *secretBucket) {
		for _, seq := range b.secrets {
			b.remove(func(ctx context.Context, s jetstream.Stream) error {
				err := s.DeleteMsg(ctx, seq)
				if _, getErr := s.GetMsg(ctx, seq); err != nil && errors.Is(getErr, jetstream.ErrMsgNotFound) {
					return nil // an earlier attempt has deleted it
				}
				return err
			})
		}
	},
}

// remove retries a removal until it is confirmed. A request that arrives during an election is dropped.
func (b *secretBucket) remove(request func(context.Context, jetstream.Stream) error) {
	servertest.RetryUntil(b.t, "the removal is confirmed", func(ctx context.Context) bool {
		s, err := b.js.Stream(ctx, b.cfg.Name)
		return err == nil && request(ctx, s) == nil
	})
}

// TestPurgedValuesStayPurged removes a key in each way, and starts all nodes from the files that a kill leaves.
//
// In the streams named "stale", two of the three replicas also get the block back as it was before the removal, as a
// killed node of 0.7.0 leaves it. They would outvote the third replica, and a resync would copy the values to it. So
// each replica has to repeat the removal from its own Raft log.
func TestPurgedValuesStayPurged(t *testing.T) {
	t.Parallel()
	c := newInProcess(t, nil)
	c.startAll()
	nc, err := c.login(c.admin, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	buckets := map[*secretBucket]func(*secretBucket){}
	var replicated []*drawnStream
	for how, remove := range secretRemovals {
		for kind, replicas := range map[string]int{"single": 1, "replicated": 3, "stale": 3} {
			b := newSecretBucket(t, NewPatientJetStream(t, nc), kind+"-"+how, replicas)
			buckets[b] = remove
			if replicas > 1 {
				replicated = append(replicated, b.drawnStream)
			}
		}
	}
	atRest := func() { untilTrue(t, "all replicas are at rest", func() bool { return c.atRest(replicated) }) }
	for b := range buckets {
		b.fill()
	}
	atRest()
	beforeRemoval := c.image(store.Streams)
	for b, remove := range buckets {
		remove(b)
		b.put("other", "", nil) // a start always completes a roll-up that is the last message
	}
	atRest()
	want := map[*secretBucket][]string{}
	for b := range buckets {
		want[b] = c.contentsOfReplicas(b)
	}

	killed, logs := c.image(store.Streams), c.image(store.RaftGroups)
	for dir, image := range killed {
		if strings.HasPrefix(filepath.Base(dir), "stale") && !strings.HasPrefix(dir, c.confs[2].DataDir) {
			copySecretBlock(t, beforeRemoval[dir], image)
		}
	}
	c.restartFrom([]map[string]string{killed, logs})
	atRest()
	for b := range buckets {
		got := c.contentsOfReplicas(b)
		if len(got) != b.cfg.Replicas || fmt.Sprint(got) != fmt.Sprint(want[b]) {
			t.Errorf("%s: after the kill the replicas have %q, and before it %q", b.cfg.Name, got, want[b])
		}
	}
}

func newSecretBucket(t *testing.T, js PatientJetStream, name string, replicas int) *secretBucket {
	b := &secretBucket{drawnStream: &drawnStream{t: t, js: js, cfg: jetstream.StreamConfig{Name: name,
		Subjects: []string{name + ".>"}, Replicas: replicas, AllowRollup: true, MaxMsgsPerSubject: 3,
		MaxBytes: 127_000}}} // for blocks of 32,000 bytes
	b.create()
	return b
}

func (b *secretBucket) fill() {
	overwrite := func(times int) {
		for range times {
			b.put("busy", strings.Repeat("x", 9000), nil) // three fill a block
		}
	}
	b.put("settled", "", nil)
	overwrite(5)
	b.secrets = []uint64{b.put("secret", secretValue, nil), b.put("secret", secretValue, nil)}
	overwrite(4)
}

func (b *secretBucket) put(key, value string, header nats.Header) (seq uint64) {
	msg := &nats.Msg{Subject: b.cfg.Name + "." + key, Header: header, Data: []byte(value)}
	ack, err := b.js.PublishMsg(b.t.Context(), msg)
	if err != nil {
		b.t.Fatal(err)
	}
	return ack.Sequence
}

// contentsOfReplicas describes each replica, and fails the test if one has a secret value.
func (c *inProcess) contentsOfReplicas(b *secretBucket) (contents []string) {
	for node := range c.nodes {
		m, ok := c.machine(node, b.cfg.Name)
		if !ok {
			continue
		}
		contents = append(contents, c.messagesOf([]*drawnStream{b.drawnStream}, node)...)
		for _, seq := range b.secrets {
			if _, err := m.Store().LoadMsg(seq, nil); err == nil {
				c.t.Errorf("%s: n%d has the removed message %d", b.cfg.Name, node+1, seq)
			}
		}
	}
	return contents
}

// copySecretBlock copies the block with the secret values from one image of a stream to another.
func copySecretBlock(t *testing.T, from, to string) {
	blocks, _ := filepath.Glob(filepath.Join(from, "msgs", "*.blk"))
	for _, path := range blocks {
		content, err := os.ReadFile(path)
		if err != nil || !bytes.Contains(content, []byte(secretValue)) {
			continue
		}
		if err := os.WriteFile(filepath.Join(to, "msgs", filepath.Base(path)), content, 0o600); err != nil {
			t.Fatal(err)
		}
		return
	}
	t.Fatal("no block has the secret values")
}
