package backup_test

import (
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/unibus/unibus/sut/membershipd/backup"
)

func TestPruneKeepsTheNewest(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	var made []string
	for day := range 5 {
		made = append(made, filepath.Base(backup.NewPath(dir, time.Date(2026, 1, 30+day, 23, 0, 0, 0, time.UTC), day%2 == 0)))
	}
	killed, running, other := "."+made[0]+".123", "."+made[4]+".456", "monday.tar"
	for _, name := range append([]string{killed, running, other}, made...) {
		if err := os.WriteFile(filepath.Join(dir, name), nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for _, c := range []struct {
		keep int
		want []string
	}{
		{6, append([]string{killed, running, other}, made...)},
		{3, append([]string{running, other}, made[2:]...)},
		{1, []string{running, other, made[4]}},
	} {
		if err := backup.Prune(dir, c.keep); err != nil {
			t.Fatal(err)
		}
		files, err := os.ReadDir(dir)
		if err != nil {
			t.Fatal(err)
		}
		var left []string
		for _, f := range files {
			left = append(left, f.Name())
		}
		slices.Sort(c.want)
		if !slices.Equal(left, c.want) {
			t.Errorf("keep %d: left %q, want %q", c.keep, left, c.want)
		}
	}
}

func TestPruneKeepsTheLastCompleteBackup(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	names := []string{"unibus-20260101T020000Z.tar", "unibus-20260102T020000Z.tar.age",
		"unibus-20260103T020000Z.incomplete.tar", "unibus-20260104T020000Z.incomplete.tar.age",
		"unibus-20260105T020000Z.incomplete.tar"}
	for _, name := range names {
		if err := os.WriteFile(filepath.Join(dir, name), nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if err := backup.Prune(dir, 2); err != nil {
		t.Fatal(err)
	}
	left, err := fs.Glob(os.DirFS(dir), "*")
	if want := []string{names[1], names[3], names[4]}; err != nil || !slices.Equal(left, want) {
		t.Errorf("left %q, %v; want %q", left, err, want)
	}
}
