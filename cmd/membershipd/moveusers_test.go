//go:build unix

package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/unibus/unibus/sut/client"
)

// passwordUsers returns a "move in --keys" of the users ann and bob, who have passwords.
func passwordUsers(t *testing.T) *userMove {
	dir := t.TempDir()
	u := &userMove{file: filepath.Join(dir, "out", "access.yaml"), keyDir: filepath.Join(dir, "keys")}
	u.from.Config = filepath.Join(dir, "nats.conf")
	const config = "authorization {users: [{user: ann, password: a}, {user: bob, password: b}]}"
	noError(t, os.WriteFile(u.from.Config, []byte(config), 0o600))
	noError(t, os.Mkdir(u.keyDir, 0o700))
	noError(t, os.Mkdir(filepath.Dir(u.file), 0o700))
	return u
}

func TestFailedUserMoveLeavesNoSeeds(t *testing.T) {
	for name, spoil := range map[string]func(*userMove) error{
		"other content": func(u *userMove) error { return os.WriteFile(u.file, []byte("edited"), 0o600) },
		"a directory":   func(u *userMove) error { return os.Mkdir(u.file, 0o700) },
		"dangling link": func(u *userMove) error { return os.Symlink("absent", u.file) },
		"damaged seed":  func(u *userMove) error { return os.WriteFile(filepath.Join(u.keyDir, "bob.nk"), nil, 0o600) },
	} {
		t.Run(name, func(t *testing.T) {
			u := passwordUsers(t)
			noError(t, spoil(u))
			before, err := os.ReadDir(u.keyDir)
			noError(t, err)
			if _, err := u.write(t.Context(), nil, false); err == nil {
				t.Error("the users were written")
			}
			after, err := os.ReadDir(u.keyDir)
			noError(t, err)
			if len(after) != len(before) {
				t.Errorf("the directory of keys had %v, and has %v", before, after)
			}
		})
	}
}

func TestUserMoveCanBeRerun(t *testing.T) {
	u := passwordUsers(t)
	for _, dryRun := range []bool{true, false, false} {
		_, err := u.write(t.Context(), nil, dryRun)
		noError(t, err)
		if seeds, err := os.ReadDir(u.keyDir); err != nil || (len(seeds) == 0) != dryRun {
			t.Fatalf("dry run %t: the directory of keys has %v, %v", dryRun, seeds, err)
		}
	}
	text, err := os.ReadFile(u.file)
	noError(t, err)
	for _, name := range []string{"ann.nk", "bob.nk"} {
		key, err := client.LoadSeed(filepath.Join(u.keyDir, name))
		noError(t, err)
		if public, err := key.PublicKey(); err != nil || !strings.Contains(string(text), public) {
			t.Errorf("the file lacks the key of %s: %v", name, err)
		}
	}
}

func TestUserMoveAcceptsMissingDirectory(t *testing.T) {
	u := passwordUsers(t)
	dir := filepath.Dir(u.file)
	noError(t, os.Remove(dir))
	for _, dryRun := range []bool{true, false} {
		_, err := u.write(t.Context(), nil, dryRun)
		noError(t, err)
		if _, err := os.Stat(dir); (err != nil) != dryRun {
			t.Errorf("dry run %t: looking for the directory gives %v", dryRun, err)
		}
	}
}
