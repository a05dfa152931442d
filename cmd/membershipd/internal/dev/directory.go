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

	"github.com/unibus/unibus/sut/client"
	"github.com/unibus/unibus/sut/flock"
	"github.com/unibus/unibus/sut/membershipd/access"
	"github.com/unibus/unibus/sut/membershipd/api"
	"github.com/unibus/unibus/sut/membershipd/durable"
)

// The files beside the nodes' directories and logs. Users keep such directories, so the names must stay.
const (
	lockFile = "membershipd-dev.lock" // also marks the directory as one of this command
	passFile = "cluster.pass"
	keyFile  = "admin.nk"
	seedFile = "first-admins.json"
)

const adminName = "root-admin"

// A directory holds all files of a cluster.
type directory struct {
	path      string // absolute, since the user pastes it into another shell
	temporary bool
	release   func() error
}

func (d directory) file(name string) string { return filepath.Join(d.path, name) }

// claim locks a named directory, or creates a temporary one for "".
func claim(name string) (directory, error) {
	if name == "" {
		return claimTemporary()
	}
	path, err := filepath.Abs(name)
	if err == nil {
		err = durable.MkdirAll(path)
	}
	if err != nil {
		return directory{}, fmt.Errorf("create %s: %w", name, err)
	}
	lock, err := lockOwn(path)
	if err != nil {
		return directory{}, err
	}
	return directory{path: path, release: lock.Close}, nil
}

func claimTemporary() (directory, error) {
	path, err := filepath.Abs(os.TempDir())
	if err == nil {
		path, err = os.MkdirTemp(path, "membershipd-dev-")
	}
	if err != nil {
		return directory{}, fmt.Errorf("create a temporary directory: %w; name one with --data-dir", err)
	}
	return directory{path: path, temporary: true, release: func() error { return os.RemoveAll(path) }}, nil
}

// lockOwn writes nothing to a directory that has other files and no mark.
func lockOwn(path string) (*os.File, error) {
	entries, err := os.ReadDir(path)
	if err != nil {
		return nil, err
	}
	marked := slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return e.Name() == lockFile })
	if len(entries) > 0 && !marked {
		return nil, fmt.Errorf(`%s has files that "membershipd dev --data-dir" did not create: name a new or empty `+
			"directory", path)
	}
	lock, err := os.OpenFile(filepath.Join(path, lockFile), os.O_CREATE|os.O_RDWR, durable.FileMode)
	if err != nil {
		return nil, err
	}
	locked, err := flock.Try(lock)
	if err == nil && !locked {
		err = fmt.Errorf(`another "membershipd dev" runs on %s: stop it, or name another directory`, path)
	}
	if err != nil {
		return nil, errors.Join(err, lock.Close())
	}
	return lock, nil
}

// addCredentials creates the password of the routes and the administrator, unless an earlier start did.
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
	key, err := client.LoadSeed(d.file(keyFile))
	if err != nil {
		return err
	}
	public, err := key.PublicKey()
	if err != nil {
		return err
	}
	if _, err := api.AddToSeedFile(d.file(seedFile), adminName, public, access.RoleAdmin); err != nil {
		return fmt.Errorf("add the administrator: %w; is %s still the key of the first start?", err, d.file(keyFile))
	}
	return nil
}
