package users

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"os"
	"strings"
	"sync/atomic"
	"time"

	"github.com/unibus/unibus/sut/base/spelling"
	"github.com/unibus/unibus/sut/membershipd/access"
	"github.com/unibus/unibus/sut/membershipd/internal/tick"
)

// StaticKey is a client that can log in without any bucket.
type StaticKey struct {
	admin  bool // may administer the cluster
	system bool // for the tools of NATS: only account SYS
}

// Words that may follow a static key.
const (
	staticAdmin  = "admin"
	staticSystem = "system"
)

// StaticKeys is the content of the static keys file. Watch keeps it current.
type StaticKeys struct {
	path    string
	read    []byte // what current was parsed from
	current atomic.Pointer[map[string]StaticKey]
}

// staticInterval is the time between two reads of the file.
const staticInterval = 2 * time.Second

// ReadStaticKeys parses lines `<public user nkey> [admin|system]`. path may be "" for no keys.
func ReadStaticKeys(path string) (*StaticKeys, error) {
	k := &StaticKeys{path: path}
	k.current.Store(&map[string]StaticKey{})
	if path == "" {
		return k, nil
	}
	_, err := k.reload()
	return k, err
}

// key works on nil, which has no keys.
func (k *StaticKeys) key(public string) (StaticKey, bool) {
	if k == nil {
		return StaticKey{}, false
	}
	key, ok := (*k.current.Load())[public]
	return key, ok
}

// Watch reads the file again when it changes, until ctx ends. It calls disconnect for each key that
// is gone or has other rights. If the file is invalid, the previous keys stay in force.
func (k *StaticKeys) Watch(ctx context.Context, log *slog.Logger, disconnect func(public string)) {
	failed := ""
	for k.path != "" && tick.Wait(ctx, staticInterval) {
		lost, err := k.reload()
		if err != nil && err.Error() != failed {
			log.Error("cannot use the new static keys: keep the old ones", "error", err)
		}
		if failed = ""; err != nil {
			failed = err.Error()
		}
		for _, public := range lost {
			log.Info("a static key lost its rights: close its connections", "key", public)
			disconnect(public)
		}
	}
}

// reload returns the keys that lost their previous rights.
func (k *StaticKeys) reload() (lost []string, err error) {
	b, err := readUnwritable(k.path)
	if err != nil || k.read != nil && bytes.Equal(b, k.read) {
		return nil, err
	}
	next, err := parseStaticKeys(k.path, b)
	if err != nil {
		return nil, err
	}
	for public, old := range *k.current.Load() {
		if now, ok := next[public]; !ok || now != old {
			lost = append(lost, public)
		}
	}
	k.read = b
	k.current.Store(&next)
	return lost, nil
}

// readUnwritable refuses a file that others can write: they could let themselves in.
func readUnwritable(path string) ([]byte, error) {
	info, err := os.Stat(path)
	if err != nil {
		return nil, fmt.Errorf("read the static keys: %w", err)
	}
	if perm := info.Mode().Perm(); perm&0o022 != 0 {
		return nil, fmt.Errorf("read the static keys: others than its owner can write %s (mode %04o): run chmod "+
			"go-w on it", path, perm)
	}
	b, err := spelling.ReadFile(path, maxStaticFile)
	if err != nil {
		return nil, fmt.Errorf("read the static keys: %w", err)
	}
	return b, nil
}

const maxStaticFile = 128 << 20

func parseStaticKeys(path string, b []byte) (map[string]StaticKey, error) {
	keys := map[string]StaticKey{}
	sc := bufio.NewScanner(bytes.NewReader(b))
	for n := 1; sc.Scan(); n++ {
		line, _, _ := strings.Cut(sc.Text(), "#")
		fields := strings.Fields(line)
		if len(fields) == 0 {
			continue
		}
		if access.CheckKey(fields[0]) != nil {
			return nil, fmt.Errorf("read the static keys: %s:%d does not begin with a public user nkey (Ed25519)", path, n)
		}
		key := StaticKey{}
		if len(fields) == 2 {
			key = StaticKey{admin: fields[1] == staticAdmin, system: fields[1] == staticSystem}
		}
		if len(fields) > 2 || len(fields) == 2 && key == (StaticKey{}) {
			return nil, fmt.Errorf("read the static keys: %s:%d: want at most one word after the key, %q or %q", path,
				n, staticAdmin, staticSystem)
		}
		if _, twice := keys[fields[0]]; twice {
			return nil, fmt.Errorf("read the static keys: %s:%d repeats a key", path, n)
		}
		keys[fields[0]] = key
	}
	if err := sc.Err(); err != nil {
		return nil, fmt.Errorf("read the static keys: %w", err)
	}
	return keys, nil
}
