package membershipd_test

import (
	"bytes"
	"context"
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"filippo.io/age"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/client"
	"github.com/unibus/unibus/sut/membershipd"
	"github.com/unibus/unibus/sut/membershipd/access"
	"github.com/unibus/unibus/sut/membershipd/backup"
	"github.com/unibus/unibus/sut/membershipd/control"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
)

// testBackup takes a backup with the node's own key while a client publishes, deletes a stream and a
// user, and restores them.
func (c *testCluster) testBackup(t *testing.T) {
	t.Run("backup", func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 3*servertest.WaitTimeout) // each restore waits for the replicas
		defer cancel()
		admin := c.dial(t, c.admin, 0)
		key0, err := client.LoadSeed(c.identities[0])
		if err != nil {
			t.Fatal(err)
		}
		own := c.dial(t, key0, 0)
		first := c.lastBackup(t)
		c.put(t, own, control.SettingBackup, "a test")
		js := membershipd.NewPatientJetStream(t, admin.Conn())
		_, key := newKey(t)
		if _, err := admin.AddUser(ctx, control.UserAddRequest{Name: "bob", Key: key, Role: access.RoleMember}); err != nil {
			t.Fatal(err)
		}
		orders := jetstream.StreamConfig{Name: "ORDERS", Subjects: []string{"orders.>"}, Replicas: testShape}
		if _, err := js.CreateStream(ctx, orders); err != nil {
			t.Fatal(err)
		}
		publish(ctx, t, js, 50)
		ackFirst(ctx, t, js, 7)

		path := filepath.Join(t.TempDir(), "backup.tar")
		begun, stop, stopped := make(chan struct{}), make(chan struct{}), make(chan struct{})
		go func() {
			defer close(stopped)
			publish(ctx, t, js, 1)
			close(begun)
			for open := true; open; {
				publish(ctx, t, js, 1)
				select {
				case <-stop:
					open = false
				default:
				}
			}
		}()
		<-begun
		names, err := backup.StreamNames(ctx, own)
		if err != nil || !slices.Equal(names, []string{"ORDERS"}) {
			t.Errorf("the streams are %q, %v", names, err)
		}
		f, err := backup.Create(ctx, own, path, names, nil, func(string, int64) {})
		close(stop)
		<-stopped
		if err != nil {
			t.Fatal(err)
		}
		defer f.Close() //nolint:errcheck // only read
		info, err := os.Stat(path)
		if err != nil || info.Mode().Perm() != 0o600 {
			t.Errorf("the file: %v, %v", info, err)
		}
		saved := f.Streams[0]
		if saved.First != 1 || saved.Last < 51 || saved.Messages != saved.Last || len(saved.Consumers) != 1 {
			t.Errorf("the backup has %+v", saved)
		}
		want := messages(ctx, t, js, saved.Last)

		if err := f.Try(ctx, func(string, int64) {}); err != nil {
			t.Errorf("restore it into a server for a trial: %v", err)
		}

		all := backup.Choice{Streams: []string{"ORDERS"}, Access: true}
		var changes []string
		copied := func(string, int64) {}
		restore := func(choice backup.Choice) error {
			changes = nil
			_, err := f.Restore(ctx, admin, choice, func(s string, n int64) { copied(s, n) },
				func(s string) { changes = append(changes, s) })
			return err
		}
		if err := restore(all); err == nil || !strings.Contains(err.Error(), "nothing was changed") || changes != nil {
			t.Errorf("restored over a stream that exists: %v, %q", err, changes)
		}
		if err := js.DeleteStream(ctx, "ORDERS"); err != nil {
			t.Fatal(err)
		}
		if _, err := admin.DeleteUser(ctx, "bob"); err != nil {
			t.Fatal(err)
		}
		if err := restore(all); err != nil || len(changes) != 1 {
			t.Fatalf("restore: %v, %q", err, changes)
		}
		if got := messages(ctx, t, js, saved.Last); !slices.Equal(got, want) {
			t.Errorf("restored %q, want %q", got, want)
		}
		if worker, err := js.Consumer(ctx, "ORDERS", "worker"); err != nil ||
			worker.CachedInfo().AckFloor.Stream != 7 {
			t.Errorf("the consumer is not restored: %+v, %v", worker, err)
		}
		if u, err := admin.User(ctx, "bob"); err == nil {
			t.Errorf("a deleted user is back: %+v", u)
		}
		if err := restore(backup.Choice{Access: true, DeletedUsers: true}); err != nil {
			t.Error(err)
		}
		if u, err := admin.User(ctx, "bob"); err != nil || u.Key != key {
			t.Errorf("the user is not restored: %+v, %v", u, err)
		}
		if ack, err := js.Publish(ctx, "orders.new", nil); err != nil || ack.Sequence != saved.Last+1 {
			t.Errorf("the next message: %+v, %v", ack, err)
		}
		newer := messages(ctx, t, js, saved.Last+1)
		all.Replace, all.Replaced = all.Streams, filepath.Join(t.TempDir(), "replaced.tar")
		limited, interrupt := context.WithCancel(ctx)
		copied = func(string, int64) {
			if _, err := os.Stat(all.Replaced); err == nil { // the present stream is saved, and the other one on its way
				interrupt()
			}
		}
		_, err = f.Restore(limited, admin, all, copied, func(s string) { t.Errorf("an interrupted restore did: %s", s) })
		if err == nil || !strings.Contains(err.Error(), "the previous stream ORDERS was put back") {
			t.Errorf("an interrupted restore: %v", err)
		}
		if got := messages(ctx, t, js, saved.Last+1); !slices.Equal(got, newer) {
			t.Errorf("after an interrupted restore the stream has %q, want %q", got, newer)
		}
		copied = func(string, int64) {}
		if err := restore(all); err != nil || len(changes) != 1 {
			t.Errorf("replace: %v, %q", err, changes)
		}
		if got := messages(ctx, t, js, saved.Last); !slices.Equal(got, want) {
			t.Errorf("replaced by %q, want %q", got, want)
		}
		if kept, err := backup.Open(ctx, all.Replaced); err != nil || kept.Streams[0].Last != saved.Last+1 {
			t.Errorf("the replaced stream is not saved: %v", err)
		}
		encrypts(ctx, t, admin)
		if err := js.DeleteStream(ctx, "ORDERS"); err != nil {
			t.Error(err)
		}
		refusesDamage(ctx, t, path)
		if !servertest.Eventually(func() bool { return c.lastBackup(t) != first }) {
			t.Errorf("the metrics do not show the backup: %s", first)
		}
	})
}

// lastBackup returns what the metrics say of the last backup.
func (c *testCluster) lastBackup(t *testing.T) (line string) {
	t.Helper()
	if !servertest.Eventually(func() bool {
		_, body := c.ask(0, "metrics")
		line = regexp.MustCompile(`(?m)^unibus_last_backup_timestamp_seconds .*$`).FindString(body)
		return line != ""
	}) {
		t.Error("the metrics do not show the last backup")
	}
	return line
}

// encrypts makes a backup that only one key can read, and leaves no other file.
func encrypts(ctx context.Context, t *testing.T, admin *control.Client) {
	t.Helper()
	owner, err := age.GenerateHybridIdentity()
	other, err2 := age.GenerateHybridIdentity()
	if err := errors.Join(err, err2); err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(t.TempDir(), "backup.tar.age")
	made, err := backup.Create(ctx, admin, path, []string{"ORDERS"}, []age.Recipient{owner.Recipient()},
		func(string, int64) {})
	if err != nil {
		t.Fatal(err)
	}
	defer made.Close() //nolint:errcheck // only read
	if files, err := os.ReadDir(filepath.Dir(path)); err != nil || len(files) != 1 {
		t.Errorf("the files are %v, %v", files, err)
	}
	if content, err := os.ReadFile(path); err != nil || bytes.Contains(content, []byte("access.yaml")) {
		t.Errorf("the backup is not encrypted: %v", err)
	}
	for want, identities := range map[string][]age.Identity{"pass --identity-file": nil, "other keys": {other}} {
		if _, err := backup.Open(ctx, path, identities...); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("opened with %d wrong keys: %v, want %q", len(identities), err, want)
		}
	}
	f, err := backup.Open(ctx, path, other, owner)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close() //nolint:errcheck // only read
	if f.Streams[0].String() != made.Streams[0].String() {
		t.Errorf("decrypted %s, want %s", f.Streams[0], made.Streams[0])
	}
}

func publish(ctx context.Context, t *testing.T, js membershipd.PatientJetStream, n int) {
	t.Helper()
	for i := range n {
		if _, err := js.Publish(ctx, "orders.a", []byte{byte(i)}); err != nil {
			t.Errorf("publish: %v", err)
			return
		}
	}
}

// ackFirst creates the consumer "worker", which acknowledges the first n messages.
func ackFirst(ctx context.Context, t *testing.T, js membershipd.PatientJetStream, n int) {
	t.Helper()
	worker, err := js.CreateConsumer(ctx, "ORDERS", jetstream.ConsumerConfig{Durable: "worker",
		AckPolicy: jetstream.AckExplicitPolicy})
	if err != nil {
		t.Fatal(err)
	}
	for range n {
		if err := membershipd.NextMessage(t, worker).DoubleAck(ctx); err != nil {
			t.Fatal(err)
		}
	}
}

// messages reads the messages up to last, with their times.
func messages(ctx context.Context, t *testing.T, js membershipd.PatientJetStream, last uint64) []string {
	t.Helper()
	s, err := js.Stream(ctx, "ORDERS")
	if err != nil {
		t.Fatal(err)
	}
	var all []string
	for seq := uint64(1); seq <= last; seq++ {
		m, err := s.GetMsg(ctx, seq)
		if err != nil {
			t.Fatalf("message %d: %v", seq, err)
		}
		all = append(all, m.Time.String()+m.Subject+string(m.Data))
	}
	return all
}

// refusesDamage cuts the file, and changes single bytes of it.
func refusesDamage(ctx context.Context, t *testing.T, path string) {
	t.Helper()
	good, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	end := bytes.LastIndex(good, []byte("manifest.json"))
	damaged := map[string][]byte{"cut": good[:end], "empty": nil}
	for _, part := range []string{"NATSARC1", "bob", `"config"`, `"sha256"`} {
		b := bytes.Clone(good)
		b[bytes.Index(b, []byte(part))+1] ^= 1
		damaged[part] = b
	}
	for name, b := range damaged {
		bad := write(t, path+".bad", string(b), 0o600)
		if f, err := backup.Open(ctx, bad); err == nil {
			t.Errorf("%s: a damaged backup is accepted", name)
			_ = f.Close()
		}
	}
}
