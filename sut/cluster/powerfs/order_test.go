package powerfs_test

import (
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
	"testing"

	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/powerfs"
)

// posixAfter runs commands on a disk that has the durable directories a and b.
func posixAfter(t *testing.T, script string) disk {
	d := newDisk(t)
	d.SetFileSystem(cluster.POSIX)
	for line := range strings.SplitSeq("mkdir a; mkdir b; syncdir .; "+script, ";") {
		arg := strings.Fields(line)
		switch dir, name := d.at(path.Dir(arg[1])), path.Base(arg[1]); arg[0] {
		case "mkdir":
			d.mkdir(dir, name)
		case "create":
			d.fsync(d.create(dir, name))
		case "rm":
			d.must(d.Unlink(dir, name))
		case "rmdir":
			d.must(d.Rmdir(dir, name))
		case "mv":
			d.must(d.Rename(dir, name, d.at(path.Dir(arg[2])), path.Base(arg[2]), false))
		case "syncdir":
			d.must(d.Fsyncdir(d.at(arg[1])))
		}
		d.FS = d.Clone(nil) // which must change nothing
	}
	return d
}

func (d disk) at(p string) uint64 {
	if p == "." {
		return powerfs.RootIno
	}
	ino, _ := d.lookup(d.at(path.Dir(p)), path.Base(p))
	return ino
}

// leaves lists the files and the empty directories.
func (d disk) leaves(p string) (all []string) {
	entries, _ := d.ReadDir(d.at(p))
	for _, e := range entries {
		all = append(all, d.leaves(path.Join(p, e.Name))...)
	}
	if all == nil {
		return []string{p}
	}
	return all
}

func TestPOSIXKeepsOnlyNamesOfSyncedDirectories(t *testing.T) {
	for script, want := range map[string]string{
		"create a/f":                                            "[a b]",
		"create a/f; create b/g; syncdir b":                     "[a b/g]",
		"create a/f; syncdir .":                                 "[a b]",
		"mkdir a/d; create a/d/f; syncdir a/d":                  "[a b]",
		"mkdir a/d; create a/d/f; syncdir a/d; syncdir a":       "[a/d/f b]",
		"create a/f; syncdir a; rm a/f; syncdir b":              "[a/f b]",
		"create a/f; syncdir a; mv a/f a/g":                     "[a/f b]",
		"create a/f; mv a/f b/f; create a/g; syncdir b":         "[a b/f]",
		"create a/f; syncdir a; mv a/f b/f; rmdir a; syncdir .": "[b/f]",

		"mkdir a/x; mkdir a/x/y; mkdir a/x/y/z; syncdir a; syncdir a/x/y; " +
			"mv a/x/y b/y; mv a b/y/z/a; syncdir .": "[b/y/z/a/x]",
	} {
		d := posixAfter(t, script)
		d.PowerFail(nothingKept)
		if got := fmt.Sprint(d.leaves(".")); got != want {
			t.Errorf("%s: %s is left, want %s", script, got, want)
		}
	}
}

func TestPOSIXOrdersOnlyWithinADirectory(t *testing.T) {
	seen := map[string]bool{}
	for seed := range uint64(100) {
		d := posixAfter(t, "create a/1; create a/2; create b/3")
		d.PowerFail(cluster.PowerLoss{Seed: seed, KeepPercent: 50})
		seen[strings.Join(d.leaves("."), " ")] = true
	}
	want := []string{"a b", "a b/3", "a/1 a/2 b", "a/1 a/2 b/3", "a/1 b", "a/1 b/3"}
	if got := slices.Sorted(maps.Keys(seen)); !slices.Equal(got, want) {
		t.Errorf("outcomes %q, want %q", got, want)
	}
}
