package users

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/nats-io/nkeys"
)

func TestStaticKeysAreReloaded(t *testing.T) {
	var keys []string
	for range 2 {
		kp, err := nkeys.CreateUser()
		if err != nil {
			t.Fatal(err)
		}
		public, err := kp.PublicKey()
		if err != nil {
			t.Fatal(err)
		}
		keys = append(keys, public)
	}
	path := filepath.Join(t.TempDir(), "keys")
	write := func(content string, mode os.FileMode) {
		t.Helper()
		if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		if err := os.Chmod(path, mode); err != nil {
			t.Fatal(err)
		}
	}
	write(keys[0]+" admin\n"+keys[1]+"\n", 0o644)
	k, err := ReadStaticKeys(path)
	if err != nil {
		t.Fatal(err)
	}
	if key, ok := k.key(keys[0]); !ok || !key.admin {
		t.Errorf("the first key is %+v, %t", key, ok)
	}
	for _, step := range []struct {
		content string
		mode    os.FileMode
		lost    []string
		err     string
		known   int // keys that can log in afterwards
	}{
		{keys[0] + " admin\n" + keys[1] + "\n", 0o600, nil, "", 2},
		{keys[0] + "\n" + keys[1] + "\n", 0o600, keys[:1], "", 2}, // no longer an administrator
		{"nonsense\n", 0o600, nil, "public user nkey", 2},
		{"", 0o666, nil, "others", 2},
		{keys[1], 0o600, keys[:1], "", 1},
	} {
		write(step.content, step.mode)
		lost, err := k.reload()
		if !slices.Equal(lost, step.lost) || (err == nil) != (step.err == "") || err != nil &&
			!strings.Contains(err.Error(), step.err) {
			t.Errorf("%q with mode %04o: lost %v, error %v", step.content, step.mode, lost, err)
		}
		known := 0
		for _, key := range keys {
			if _, ok := k.key(key); ok {
				known++
			}
		}
		if known != step.known {
			t.Errorf("%q with mode %04o: %d keys can log in, want %d", step.content, step.mode, known, step.known)
		}
	}
}
