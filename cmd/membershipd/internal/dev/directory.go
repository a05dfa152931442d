package dev

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/nats-io/nkeys"

	"github.com/unibus/unibus/sut/base/durable"
	"github.com/unibus/unibus/sut/base/proc"
	"github.com/unibus/unibus/sut/client"
	"github.com/unibus/unibus/sut/membershipd"
	"github.com/unibus/unibus/sut/membershipd/access"
)

// This file manages the directory in which "membershipd dev" keeps the data and the credentials of a local development
// cluster.

// Files in the cluster's directory. Users keep these directories between releases, so the names must not change.
const (
	lockFile        = "membershipd-dev.lock" // also marks the directory as created by "membershipd dev"
	passFile        = "cluster.pass"
	keyFile         = "admin.nk"
	firstAdminsFile = "first-admins.json" // the users that a new cluster starts with
)

const adminName = "root-admin"

// A directory holds all files of a cluster.
type directory struct {
	path      string // absolute, since the user pastes it into another shell
	temporary bool
	release   func() error // unlocks the directory, or removes it if it is temporary
}

func (d directory) file(name string) string { return filepath.Join(d.path, name) }

// openDirectory creates the named directory if necessary, and locks it. If name is empty, it creates a temporary
// directory.
func openDirectory(name string) (directory, error) {
	if name == "" {
		return createTempDirectory()
	}
	path, err := filepath.Abs(name)
	if err == nil {
		err = durable.MkdirAll(path)
	}
	if err != nil {
		return directory{}, fmt.Errorf("create %s: %w", name, err)
	}
	lock, err := lockDirectory(path)
	if err != nil {
		return directory{}, err
	}
	return directory{path: path, release: lock.Close}, nil
}

func createTempDirectory() (directory, error) {
	path, err := filepath.Abs(os.TempDir())
	if err == nil {
		path, err = os.MkdirTemp(path, "membershipd-dev-")
	}
	if err != nil {
		return directory{}, fmt.Errorf("create a temporary directory: %w; name one with --data-dir", err)
	}
	return directory{path: path, temporary: true, release: func() error { return os.RemoveAll(path) }}, nil
}

// lockDirectory locks the directory at path, and returns the open lock file. It refuses a non-empty directory
// without a lock file, so that it never writes into unrelated data.
func lockDirectory(path string) (*os.File, error) {
	entries, err := os.ReadDir(path)
	if err != nil {
		return nil, err
	}
	hasLockFile := slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return e.Name() == lockFile })
	if len(entries) > 0 && !hasLockFile {
		return nil, fmt.Errorf(`%s has files that "membershipd dev --data-dir" did not create: name a new or empty `+
			"directory", path)
	}
	lock, err := os.OpenFile(filepath.Join(path, lockFile), os.O_CREATE|os.O_RDWR, durable.FileMode)
	if err != nil {
		return nil, err
	}
	locked, err := proc.TryLock(lock)
	if err == nil && !locked {
		err = fmt.Errorf(`another "membershipd dev" runs on %s: stop it, or name another directory`, path)
	}
	if err != nil {
		return nil, errors.Join(err, lock.Close())
	}
	return lock, nil
}

// addCredentials creates the route password and the administrator's key, unless they exist from an earlier start,
// and adds the administrator to the seed file.
func (d directory) addCredentials() error {
	fresh, err := nkeys.CreateUser()
	if err != nil {
		return err
	}
	seed, err := fresh.Seed()
	if err != nil {
		return err
	}
	for name, secret := range map[string]string{passFile: rand.Text(), keyFile: string(seed)} {
		if err := durable.Create(d.file(name), []byte(secret+"\n")); err != nil && !errors.Is(err, fs.ErrExist) {
			return err
		}
	}
	// Read the key back, because the file may hold the key of an earlier start instead of the fresh one.
	key, err := client.LoadSeed(d.file(keyFile))
	if err != nil {
		return err
	}
	public, err := key.PublicKey()
	if err != nil {
		return err
	}
	if _, err := membershipd.AddToSeedFile(d.file(firstAdminsFile), adminName, public, access.RoleAdmin); err != nil {
		return fmt.Errorf("add the administrator: %w; is %s still the key of the first start?", err, d.file(keyFile))
	}
	return nil
}
