package membershipd

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/nats-io/nkeys"

	"github.com/unibus/unibus/sut/client"
	"github.com/unibus/unibus/sut/flock"
	"github.com/unibus/unibus/sut/membershipd/durable"
	"github.com/unibus/unibus/sut/membershipd/internal/mutant"
)

const (
	identityFile = "node.json" // in the data directory: its owner
	lockFile     = "lock"      // in the data directory: locked while a daemon uses it
)

// loadOrCreateIdentity returns the node's own identity. The first start creates it, for ever.
func loadOrCreateIdentity(path string) (nkeys.KeyPair, error) {
	kp, err := client.LoadSeed(path)
	if err == nil || !errors.Is(err, fs.ErrNotExist) {
		return kp, err
	}
	if kp, err = nkeys.CreateUser(); err != nil {
		return nil, fmt.Errorf("create the internal identity: %w", err)
	}
	seed, err := kp.Seed()
	if err != nil {
		return nil, fmt.Errorf("create the internal identity: %w", err)
	}
	if err := durable.Create(path, append(seed, '\n')); err != nil {
		return nil, fmt.Errorf("create the internal identity: %w", err)
	}
	return kp, nil
}

// owner identifies the node of a data directory. The server's name identifies its Raft peer. Under
// another name the store would join as a new member, and the old member would count against the
// quorum for ever.
type owner struct {
	Name    string `json:"name"`
	Cluster string `json:"cluster"`
}

// claimDataDir creates and locks the data directory. It refuses one that belongs to another node,
// or to a plain nats-server.
func claimDataDir(c Config) (release func() error, err error) {
	if err := checkForeignStore(c); err != nil {
		return nil, err
	}
	if err := durable.MkdirAll(c.DataDir); err != nil {
		return nil, fmt.Errorf("create the data directory: %w", err)
	}
	if release, err = lockDataDir(c.DataDir); err != nil {
		return nil, err
	}
	if err := checkOwner(c); err != nil {
		_ = release()
		return nil, err
	}
	if name, journaled := durable.FileSystem(c.DataDir); !journaled {
		c.logger().Warn("the data directory is not on ext4 or XFS: nats-server does not sync the directories of new "+
			"streams and blocks, so a power failure may take acknowledged messages", "file_system", name)
	}
	kept, err := finishExchange(c.DataDir)
	if err != nil {
		_ = release()
		return nil, err
	}
	if kept != "" {
		c.logger().Warn("an interrupted recovery was finished", "previous_store", kept)
	}
	return release, nil
}

func lockDataDir(dir string) (release func() error, err error) {
	lock, err := os.OpenFile(filepath.Join(dir, lockFile), os.O_CREATE|os.O_RDWR, durable.FileMode)
	if err != nil {
		return nil, fmt.Errorf("lock the data directory: %w", err)
	}
	if ok, err := flock.Try(lock); !ok {
		_ = lock.Close()
		if err != nil {
			return nil, fmt.Errorf("lock the data directory: %w", err)
		}
		return nil, fmt.Errorf("lock the data directory: another daemon runs on %s", dir)
	}
	return lock.Close, nil
}

func checkOwner(c Config) error {
	want := owner{Name: c.Name, Cluster: c.ClusterName}
	have, err := readOwner(c.DataDir)
	if errors.Is(err, fs.ErrNotExist) {
		b, err := json.Marshal(want)
		if err == nil {
			err = durable.Create(filepath.Join(c.DataDir, identityFile), append(b, '\n'))
		}
		if err != nil {
			return fmt.Errorf("claim the data directory: %w", err)
		}
		return nil
	}
	if err != nil {
		return err
	}
	if have != want && mutant.Planted != mutant.ForeignIdentity {
		return fmt.Errorf("%w: the data directory %s belongs to node %q of cluster %q, but this is %q of %q",
			ErrConfig, c.DataDir, have.Name, have.Cluster, c.Name, c.ClusterName)
	}
	return nil
}

func readOwner(dir string) (o owner, err error) {
	path := filepath.Join(dir, identityFile)
	b, err := os.ReadFile(path)
	if err != nil {
		return o, fmt.Errorf("read the owner of the data directory: %w", err)
	}
	if err := json.Unmarshal(b, &o); err != nil {
		return o, fmt.Errorf("read the owner of the data directory: %s: %w", path, err)
	}
	return o, nil
}
