//go:build long

package membershipd

import (
	"bytes"
	"context"
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/membershipd/backup"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
	"github.com/unibus/unibus/sut/membershipd/internal/streams"
	"github.com/unibus/unibus/sut/store"
)

const (
	vault       = "VAULT"
	vaultSecret = "the combination is 12345"
	vaultMsgs   = 20
)

// TestEncryptedCluster encrypts a plain cluster. Then one node heals while all change their key, a
// backup is restored, and one node recovers alone.
func TestEncryptedCluster(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("runs a cluster")
	}
	c := vaultCluster{newInProcess(t, nil)}
	c.startAll()
	c.fill()
	c.stopAndSet(Encryption{Key: "first", Cipher: server.AES})
	if len(c.plainFiles()) == 0 {
		t.Fatal("the test does not find plain text")
	}
	c.startAll()
	c.stopAndSet(Encryption{Key: "second", PrevKey: "first", Cipher: server.AES})
	c.wantRefusal(Encryption{})
	c.wantRefusal(Encryption{Key: "second"})

	for _, file := range []string{"BUS/streams/VAULT/msgs/1.key", "BUS/streams/VAULT/obs/C/meta.key",
		"CONTROL/streams/KV_UNIBUS_nodes/meta.key", "SYS/_js_/_meta_/meta.key"} {
		flipIn(t, filepath.Join(c.confs[1].DataDir, storeFolder, file))
	}
	c.startAll()
	c.wantVault()
	if s := c.nodes[1].status().Store; len(s.Repaired) != 3 || len(s.Damaged)+len(s.Lost) > 0 {
		t.Errorf("the status says %+v", s)
	}
	c.backUpAndRestore()
	c.wantVault()

	c.stopAndSet(Encryption{Key: "second"})
	c.wantRefusal(Encryption{Key: "first"})
	r, err := Recover(t.Context(), c.confs[1])
	c.must(err)
	c.must(r.Use())
	whole := func(s RecoveredStream) bool { return s.Name == vault && s.Messages == vaultMsgs }
	if !slices.ContainsFunc(r.Streams, whole) {
		t.Errorf("recovered %+v", r.Streams)
	}
	c.must(c.confs[1].Encryption.keys().Check(c.confs[1].DataDir))
	if plain := c.plainFiles(); len(plain) > 0 {
		t.Errorf("plain text in %q", plain)
	}
}

type vaultCluster struct{ *inProcess }

func (c vaultCluster) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

func (c vaultCluster) stopAndSet(e Encryption) {
	for i := range c.confs {
		c.stop(i)
		c.confs[i].Encryption = e
	}
}

func (c vaultCluster) fill() {
	ctx, js := c.t.Context(), NewPatientJetStream(c.t, c.api(c.admin, 0).Conn())
	s, err := js.CreateStream(ctx, jetstream.StreamConfig{Name: vault, Replicas: 3})
	c.must(err)
	for range vaultMsgs {
		_, err := js.Publish(ctx, vault, []byte(vaultSecret))
		c.must(err)
	}
	var consumer jetstream.Consumer
	servertest.RetryUntil(c.t, "the consumer exists", func(ctx context.Context) bool {
		consumer, err = s.CreateOrUpdateConsumer(ctx, jetstream.ConsumerConfig{Durable: "C"})
		return err == nil
	})
	var m jetstream.Msg
	untilTrue(c.t, "this node knows where the consumer takes pulls", func() bool {
		m, err = servertest.Next(consumer)
		return !errors.Is(err, nats.ErrNoResponders)
	})
	c.must(err)
	c.must(m.DoubleAck(ctx))
	c.wantVault()
}

// wantVault waits until each node has all messages, and the consumer with its acknowledgement.
func (c vaultCluster) wantVault() {
	c.t.Helper()
	for _, d := range c.nodes {
		untilTrue(c.t, d.cfg.Name+" has the stream and its consumer", func() bool {
			a, err := d.running.Load().server.NATS.JszAccount(&server.JSzOptions{Account: streams.AccountBus, Streams: true,
				Consumer: true})
			return err == nil && slices.ContainsFunc(a.Streams, func(s server.StreamDetail) bool {
				return s.Name == vault && s.State.Msgs == vaultMsgs && s.Cluster != nil && s.Cluster.Leader != "" &&
					len(s.Consumer) == 1 && s.Consumer[0].AckFloor.Stream == 1
			})
		})
	}
}

func (c vaultCluster) backUpAndRestore() {
	ctx, admin, dir, quiet := c.t.Context(), c.api(c.admin, 0), c.t.TempDir(), func(string, int64) {}
	f, err := backup.Create(ctx, admin, filepath.Join(dir, "backup.tar"), []string{vault}, nil, quiet)
	c.must(err)
	defer func() { c.must(f.Close()) }()
	_, err = NewPatientJetStream(c.t, admin.Conn()).Publish(ctx, vault, []byte("after the backup"))
	c.must(err)
	_, err = f.Restore(ctx, admin, backup.Choice{Streams: []string{vault}, Replace: []string{vault},
		Replaced: filepath.Join(dir, "replaced.tar")}, quiet, func(string) {})
	c.must(err)
}

// wantRefusal holds that a stopped node neither starts nor recovers with these keys, and changes no file.
func (c vaultCluster) wantRefusal(e Encryption) {
	c.t.Helper()
	cfg, before := c.confs[1], c.files()
	cfg.Encryption = e
	d, err := newTestNode(cfg)
	c.must(err)
	_, errRecover := Recover(c.t.Context(), cfg)
	for _, err := range []error{d.Run(c.t.Context()), errRecover} {
		if !errors.Is(err, ErrConfig) || !errors.Is(err, store.ErrEncrypted) || !strings.Contains(err.Error(), "prev_key") {
			c.t.Errorf("with the key %q: %v", e.Key, err)
		}
	}
	if !maps.EqualFunc(before, c.files(), bytes.Equal) {
		c.t.Errorf("with the key %q files have changed", e.Key)
	}
}

func (c vaultCluster) files() map[string][]byte {
	all := map[string][]byte{}
	c.must(filepath.WalkDir(c.dir, func(path string, e fs.DirEntry, err error) error {
		if err == nil && e.Type().IsRegular() {
			all[path], err = os.ReadFile(path)
		}
		return err
	}))
	return all
}

func (c vaultCluster) plainFiles() (paths []string) {
	for path, b := range c.files() {
		if bytes.Contains(b, []byte(vaultSecret)) {
			paths = append(paths, path)
		}
	}
	return paths
}
