package api

import (
	"encoding/json"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/unibus/unibus/sut/membershipd/access"
)

func seedText(t testing.TB, f SeedFile) string {
	t.Helper()
	b, err := json.Marshal(f)
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

func TestAddToSeedFileIsIdempotent(t *testing.T) {
	path := filepath.Join(t.TempDir(), "seed.json")
	alice := userKey(t)
	bob := userKey(t)
	for _, c := range []struct {
		name, key, role string
		changed         bool
		err             string
	}{
		{"alice", alice, access.RoleAdmin, true, ""},
		{"alice", alice, access.RoleAdmin, false, ""},
		{"alice", bob, access.RoleAdmin, false, "appears twice"},
		{"bob", alice, access.RoleAdmin, false, "appears twice"},
		{"bob", bob, "no-such-role", false, "is not built in"},
		{"bob", bob, access.RoleAdmin, true, ""},
	} {
		before, _ := os.ReadFile(path)
		changed, err := AddToSeedFile(path, c.name, c.key, c.role)
		if changed != c.changed || (err == nil) != (c.err == "") || err != nil &&
			(!errors.Is(err, ErrSeed) || !strings.Contains(err.Error(), c.err)) {
			t.Errorf("%s as %s: %v %v, want %v %q", c.name, c.role, changed, err, c.changed, c.err)
		}
		if after, _ := os.ReadFile(path); !c.changed && string(after) != string(before) {
			t.Errorf("%s as %s: the file changed", c.name, c.role)
		}
	}
	if fi, err := os.Stat(path); err != nil || fi.Mode().Perm() != 0o600 {
		t.Errorf("the file: %v %v", fi, err)
	}
}

// TestLoadSeed covers what is refused before the node starts.
func TestLoadSeed(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, "seed.json")
	alice := userKey(t)
	if _, err := AddToSeedFile(path, "alice", alice, access.RoleAdmin); err != nil {
		t.Fatal(err)
	}
	f, err := readSeedFile(path)
	if err != nil {
		t.Fatal(err)
	}
	good := seedText(t, f)
	other := f
	other.Users = append(other.Users[:0:0], f.Users...)
	other.Users[0].Name = "mallory"
	newer := f
	newer.Schema++
	empty := f
	empty.Users = nil
	marker := func(state, digest string) string {
		b, err := json.Marshal(seedState{State: state, Digest: digest, Node: "n1", When: time.Unix(1, 0)})
		if err != nil {
			t.Fatal(err)
		}
		return string(b)
	}
	for _, c := range []struct {
		name, content, marker string
		mode                  os.FileMode
		imports               bool
		err                   string // a part of it; "" for none
	}{
		{"new cluster", good, "", 0o600, true, ""},
		{"imported before", good, marker(seedDone, f.digest()), 0o600, false, ""},
		{"another file after the cluster has formed", seedText(t, other), marker(seedDone, f.digest()), 0o600, false,
			"refused"},
		{"users came before any file", good, marker(seedRefused, ""), 0o600, false, "refused"},
		{"a marker that says nothing", good, "{", 0o600, true, ""},
		{"others can read it", good, "", 0o644, false, "read the seed file"},
		{"others can write it", good, "", 0o622, false, "read the seed file"},
		{"no JSON", "alice", "", 0o600, false, "not valid JSON"},
		{"more behind it", good + "{}", "", 0o600, false, "not valid JSON"},
		{"another schema", seedText(t, newer), "", 0o600, false, "schema 2"},
		{"nobody", seedText(t, empty), "", 0o600, false, "0 users"},
		{"no administrator", strings.ReplaceAll(good, `"admin"`, `"member"`), "", 0o600, false, "no user has the role"},
		{"no key", strings.ReplaceAll(good, alice, "UABC"), "", 0o600, false, "nkey"},
	} {
		t.Run(c.name, func(t *testing.T) {
			data := t.TempDir()
			file := filepath.Join(data, "seed-file")
			putFile(t, file, c.content)
			if err := os.Chmod(file, c.mode); err != nil { // whatever the umask is
				t.Fatal(err)
			}
			if c.marker != "" {
				putFile(t, filepath.Join(data, seedMarker), c.marker)
			}
			got, err := LoadSeed(file, data, slog.New(slog.DiscardHandler))
			if (got != nil) != c.imports || (err == nil) != (c.err == "") || err != nil &&
				!strings.Contains(err.Error(), c.err) {
				t.Errorf("got %v %v, want %v %q", got, err, c.imports, c.err)
			}
		})
	}
	gone, data := filepath.Join(dir, "not-there"), t.TempDir()
	if _, err := LoadSeed(gone, data, slog.New(slog.DiscardHandler)); err == nil {
		t.Error("a file that is not there, and never was imported, is accepted")
	}
	putFile(t, filepath.Join(data, seedMarker), marker(seedDone, f.digest()))
	if got, err := LoadSeed(gone, data, slog.New(slog.DiscardHandler)); got != nil || err != nil {
		t.Errorf("the file was taken away after the import, as it should be: %v %v", got, err)
	}
}

func FuzzSeedFile(f *testing.F) {
	alice := userKey(f)
	f.Add([]byte(`{"schema":1,"users":[{"name":"alice","nkey":"` + alice + `","role":"admin"}]}`))
	f.Add([]byte(`{"schema":1,"users":[]}`))
	f.Add([]byte(`null`))
	f.Fuzz(func(t *testing.T, b []byte) {
		s, err := parseSeedFile(b)
		if err != nil {
			return
		}
		again, err := parseSeedFile([]byte(seedText(t, s)))
		if err != nil || again.digest() != s.digest() {
			t.Errorf("it is accepted, and what it says is not the same the second time: %v", err)
		}
	})
}
