package membershipd

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"github.com/unibus/unibus/sut/base/durable"
	"github.com/unibus/unibus/sut/membershipd/internal/mutant"
)

// This file takes possession of the data directory at the start of a node. The directory records its owner, the names
// of the node and its cluster (datadir.go). A "recovery" turns the store of a surviving node into a new cluster, and
// ends by exchanging the old store for the new one. If a crash interrupted that exchange, the next start completes it.

// claimDataDir creates and locks the data directory, and finishes a recovery that was interrupted. It rejects a
// directory that belongs to another node or to a plain nats-server. The release function unlocks the directory.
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
	previousStore, err := finishExchange(c.DataDir)
	if err != nil {
		_ = release()
		return nil, err
	}
	if previousStore != "" {
		c.logger().Warn("an interrupted recovery was finished", "previous_store", previousStore)
	}
	return release, nil
}

// checkOwner verifies that the data directory belongs to this node. If it has no owner yet, this node becomes its
// owner.
func checkOwner(c Config) error {
	want := dataDirOwner{Name: c.Name, Cluster: c.ClusterName}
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
	// Test builds can have a deliberate bug (mutant.Planted), to show that the tests detect it. The bug ForeignIdentity
	// is to skip this check. A release has no such bug.
	if have != want && mutant.Planted != mutant.ForeignIdentity {
		return fmt.Errorf("%w: the data directory %s belongs to node %q of cluster %q, but this is %q of %q",
			ErrConfig, c.DataDir, have.Name, have.Cluster, c.Name, c.ClusterName)
	}
	return nil
}
