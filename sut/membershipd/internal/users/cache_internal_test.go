package users

import (
	"errors"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nkeys"

	"github.com/unibus/unibus/sut/membershipd/access"
)

// TestPlaneAndDisk: what OnDisk reports is on disk, whatever happens between a change and its
// write.
func TestPlaneAndDisk(t *testing.T) {
	for _, c := range []struct {
		name    string
		between func(p *Cache) // between the change and its write
	}{
		{"a journal", func(*Cache) {}},
		{"more than the journal takes", func(p *Cache) { p.requestSnapshot() }},
		{"a bucket that lost its end", func(p *Cache) { p.replace(access.Rooms, "again", 0, nil) }},
		{"a snapshot that is due", func(p *Cache) { p.due = true }},
	} {
		t.Run(c.name, func(t *testing.T) {
			conf := Config{Node: "n1", Dir: t.TempDir()}
			p := New(conf, slog.New(slog.DiscardHandler))
			if err := p.Load(""); err != nil {
				t.Fatal(err)
			}
			p.Apply([]access.Record{{Bucket: access.Users, Key: access.FenceKey, Revision: 3}})
			p.write()
			if got := p.OnDisk(); got != (access.Revisions{}) {
				t.Errorf("before there is a snapshot: %v", got)
			}
			for b := range access.Bucket(access.NumBuckets) {
				p.caughtUp(b, time.Now())
			}
			p.write()
			if got := p.OnDisk(); got != (access.Revisions{access.Users: 3}) {
				t.Errorf("after the first snapshot: %v", got)
			}
			p.Apply([]access.Record{{Bucket: access.Users, Key: access.FenceKey, Revision: 5}})
			if got := p.OnDisk()[access.Users]; got != 3 {
				t.Errorf("before it is written: %d", got)
			}
			c.between(p)
			p.write()
			if got := p.OnDisk()[access.Users]; got != 5 {
				t.Errorf("after it is written: %d", got)
			}
			p.store.Close()
			again := New(conf, slog.New(slog.DiscardHandler))
			if err := again.Load(""); err != nil {
				t.Fatal(err)
			}
			if got := again.OnDisk()[access.Users]; got != 5 {
				t.Errorf("on disk: %d", got)
			}
		})
	}
}

// TestPlaneChangesDuringTheWrite: a write from before a bucket was replaced says nothing about
// later changes.
func TestPlaneChangesDuringTheWrite(t *testing.T) {
	p := New(Config{Node: "n1", Dir: t.TempDir()}, slog.New(slog.DiscardHandler))
	p.index.Apply(access.Record{Bucket: access.Users, Key: access.FenceKey, Revision: 9})
	p.save()
	begun := p.renewed
	p.replace(access.Users, "again", 2, nil)
	p.appendJournal([]access.Record{{Bucket: access.Users, Key: access.FenceKey, Revision: 9}}, begun)
	if got := p.OnDisk(); got != (access.Revisions{}) {
		t.Errorf("with a snapshot that is due: %v", got)
	}
	p.write()
	if got := p.OnDisk()[access.Users]; got != 2 {
		t.Errorf("with the snapshot: %d", got)
	}
}

func publicKey(t testing.TB) string {
	t.Helper()
	kp, err := nkeys.CreateUser()
	if err != nil {
		t.Fatal(err)
	}
	key, err := kp.PublicKey()
	if err != nil {
		t.Fatal(err)
	}
	return key
}

func FuzzStaticKeys(f *testing.F) {
	alice, bob := publicKey(f), publicKey(f)
	f.Add([]byte("# keys\n" + alice + " admin\n" + bob + "\n"))
	f.Add([]byte(alice + " system # tools\n"))
	f.Add([]byte(alice + " admin system\n"))
	f.Fuzz(func(t *testing.T, b []byte) {
		keys, err := parseStaticKeys("keys", b)
		if err != nil {
			return
		}
		for k, v := range keys {
			if !strings.Contains(string(b), k) {
				t.Errorf("the key %s is not in the file", k)
			}
			if v.admin && v.system {
				t.Errorf("%s is both", k)
			}
		}
	})
}

// A node with an empty disk may have read a user, and not yet that it was disabled.
func TestNoLoginBeforeAllBucketsAreRead(t *testing.T) {
	b := newBus(t)
	key := b.login("alice", access.RoleAdmin).user.Key
	b.cache.complete.Store(false)
	for bucket := range access.Bucket(access.NumBuckets) {
		_, errLogin := b.cache.login(key)
		if _, _, err := b.cache.caller(key); !errors.Is(err, ErrNotLoaded) || !errors.Is(errLogin, ErrNotLoaded) {
			t.Errorf("after %d buckets: the login says %v, the control API %v", bucket, errLogin, err)
		}
		b.cache.caughtUp(bucket, time.Now())
	}
	if _, err := b.cache.login(key); err != nil {
		t.Errorf("after all buckets: %v", err)
	}
}
