package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/nats-io/nkeys"
	"github.com/spf13/pflag"

	"github.com/unibus/unibus/cmd/membershipd/internal/natsusers"
	"github.com/unibus/unibus/sut/base/durable"
	"github.com/unibus/unibus/sut/base/spelling"
	"github.com/unibus/unibus/sut/client"
	"github.com/unibus/unibus/sut/membershipd/backup"
	"github.com/unibus/unibus/sut/membershipd/control"
)

// This file implements the --users flag of "membershipd move". "move in" turns the users of a nats-server
// configuration into an access file for "membershipd apply". "move out" turns the cluster's users into a block for a
// nats-server configuration. Package natsusers does the translation. membershipd has no passwords, so --keys generates
// an nkey for each user who had one.

// userMove translates the source's users into a file for the destination. It does not apply the file: the operator
// reviews it first.
type userMove struct {
	file        string // --users: the file to write
	keyDir      string // --keys: the directory for new nkeys
	usersOnly   bool   // --users-only
	sharedInbox bool
	from        natsusers.Import // --config and --account
}

func (u *userMove) flags(fl *pflag.FlagSet, inward bool) {
	fl.BoolVar(&u.usersOnly, "users-only", false, "only write the --users file, and move no streams")
	if !inward {
		fl.StringVar(&u.file, "users", "", "write the users into this new `file`, which nats-server can include")
		fl.BoolVar(&u.sharedInbox, "shared-inbox", false,
			"let all users subscribe to _INBOX.>, which lets them read each other's replies")
		return
	}
	fl.StringVar(&u.file, "users", "", "write the users of --config into this new `file`, for \"membershipd apply\"")
	fl.StringVar(&u.from.Config, "config", "", "`file` with the configuration of nats-server")
	fl.StringVar(&u.from.Account, "account", "", "`name` of the account in --config, if it has several")
	fl.StringVar(&u.keyDir, "keys", "", "`directory` for new nkeys of the users who have a password")
}

func (u *userMove) check(inward bool) error {
	switch {
	case u.file == "" && (u.usersOnly || u.sharedInbox || u.keyDir+u.from.Config+u.from.Account != ""):
		return errors.New("--users is required: the file to write the users into")
	case u.file != "" && inward && u.from.Config == "":
		return errors.New("--users needs --config: the configuration of nats-server")
	}
	return nil
}

type movedUsers struct {
	File    string   `json:"file"`
	Written bool     `json:"written"`
	Notes   []string `json:"not_carried_over,omitempty"`
}

func (m movedUsers) lines() (lines []string) {
	for _, note := range m.Notes {
		lines = append(lines, "note: "+note)
	}
	if !m.Written {
		return append(lines, "the users would be written to "+m.File)
	}
	return append(lines, "the users are in "+m.File+": review the file, then apply it to the target")
}

// write translates the users and writes them to u.file. It never replaces an existing file, which the operator may
// have edited; a file with identical content is accepted. source may be nil for "move in".
func (u *userMove) write(ctx context.Context, source *control.Client, dryRun bool) (*movedUsers, error) {
	keys := newKeys{}
	text, notes, err := u.translate(ctx, source, keys)
	if err != nil {
		return nil, err
	}
	const minReadLimit = 16 << 20 // bytes
	old, err := spelling.ReadFile(u.file, max(int64(len(text)), minReadLimit))
	switch missing := errors.Is(err, fs.ErrNotExist); {
	case missing && dryRun:
		err = nil // the directory may be missing too, because create makes it
	case missing:
		err = u.create(text, keys)
	case err == nil && !bytes.Equal(old, text):
		err = fmt.Errorf("%s exists with other content: choose another file for --users", u.file)
	}
	return &movedUsers{File: u.file, Written: !dryRun, Notes: notes}, err
}

// create saves the new keys and then the users file, so that the file never names a key whose seed is lost, even after
// a crash. If it fails before the file exists, it removes the seeds that it has saved.
func (u *userMove) create(text []byte, keys newKeys) error {
	saved, err := keys.save()
	if err == nil {
		err = durable.Create(u.file, text)
	}
	if err == nil {
		return nil
	}
	if _, statErr := os.Stat(u.file); statErr == nil { // durable.Create can fail after it has created the file
		return err
	}
	for _, path := range saved {
		err = errors.Join(err, os.Remove(path))
	}
	return err
}

// translate returns the content of the users file, and notes on what could not be carried over. It writes nothing, and
// adds the keys that it generates to keys. Only "move in" has a configuration file, so its presence selects the
// direction.
func (u *userMove) translate(ctx context.Context, source *control.Client,
	keys newKeys) (_ []byte, _ []string, err error) {
	if u.from.Config == "" {
		f, err := source.Export(ctx)
		if err != nil {
			return nil, nil, err
		}
		return natsusers.Export(f, u.sharedInbox)
	}
	if source != nil {
		if u.from.Streams, err = backup.StreamSubjects(ctx, source); err != nil {
			return nil, nil, err
		}
	}
	if u.keyDir != "" {
		u.from.Key = func(name string) (string, error) { return keys.loadOrGenerate(filepath.Join(u.keyDir, name+".nk")) }
	}
	f, notes, err := u.from.File()
	if err != nil {
		return nil, nil, err
	}
	if source == nil {
		notes = append(notes, "only the streams that the configuration names are known: "+errNoNATS.Error())
	}
	text, err := f.YAML()
	return text, notes, err
}

// newKeys holds generated keys that are not saved yet, by the path of their seed file.
type newKeys map[string]nkeys.KeyPair

// loadOrGenerate returns the public key of the seed file at path. If the file does not exist, it generates a key and
// adds it to k.
func (k newKeys) loadOrGenerate(path string) (string, error) {
	if _, err := os.Lstat(path); !errors.Is(err, fs.ErrNotExist) {
		key, err := client.LoadSeed(path)
		if err != nil {
			return "", err
		}
		return key.PublicKey()
	}
	key, err := nkeys.CreateUser()
	if err != nil {
		return "", err
	}
	k[path] = key
	return key.PublicKey()
}

// save writes the seed files. It returns the paths that it has written, even after an error.
func (k newKeys) save() (saved []string, _ error) {
	for path, key := range k {
		if err := durable.MkdirAll(filepath.Dir(path)); err != nil {
			return saved, err
		}
		if err := writeSeed(path, key); err != nil {
			return saved, err
		}
		saved = append(saved, path)
	}
	return saved, nil
}
