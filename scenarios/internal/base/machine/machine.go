// Package machine tells problems of the machine that runs a cluster from bugs of the build under test.
//
// A server that exits on a full disk, or because the whole CI job was stopped, is behaving correctly. Blaming
// the build would stop a good deploy. Trusting the server's own error message would hide real bugs, because a
// server that leaks descriptors also reports "too many open files". So the harness takes its own measurements:
// [Check] before a run, and a [Watcher] during each scenario. [Problems.ExplainExit] then matches an exit with them.
// A shortage is a problem of the machine only if the nodes have not caused it, so the Watcher measures the nodes too.
//
// A problem of the machine makes a scenario inconclusive. It never makes a scenario pass.
package machine

import (
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"syscall"

	"github.com/unibus/unibus/sut/base/proc"
	"github.com/unibus/unibus/sut/cluster"
)

// minFileLimit is the lowest limit on open files with which clusters run. It is the traditional default of Linux.
const minFileLimit = 1024

// A Reading is the state of the machine at one moment.
type Reading struct {
	Disk        error  // why the nodes' file system is too full for a cluster; nil if it has room
	Descriptors error  // why file descriptors are too scarce for a cluster; nil if they are not
	OOMKills    uint64 // processes that the kernel has killed for lack of memory since it booted

	// DiskShare is how much a cluster that starts now may write before a full disk is its own fault. A field is 0 if it
	// is unknown.
	DiskShare cluster.Usage
}

// Check returns why the machine cannot run a cluster now, or nil. The nodes keep their data below dir, which is ""
// if that is unknown.
func Check(dir string) error {
	r := Read(dir)
	return errors.Join(r.Disk, r.Descriptors)
}

// Read measures the machine. What cannot be measured counts as healthy. For dir, see [Check].
func Read(dir string) Reading {
	v := volumeOf(dir)
	return Reading{Disk: v.shortage(dir), DiskShare: v.share(), Descriptors: descriptorShortage(), OOMKills: oomKills()}
}

// A volume is a file system. The zero value is one that could not be measured.
type volume struct {
	size, free         uint64 // bytes
	inodes, freeInodes uint64 // both are 0 on file systems that allocate inodes on demand, such as Btrfs
}

// minFreeInodes allows for the few files and folders that each stream and consumer needs.
const minFreeInodes = 1000

// share returns half of what is free, but no less than a healthy cluster may need. A cluster that stays within its
// share can exhaust only a disk that was nearly full, or that something else has filled.
func (v volume) share() (share cluster.Usage) {
	if v.size > 0 {
		share.Bytes = int64(max(v.free/2, v.minFreeBytes()))
	}
	if v.inodes > 0 {
		share.Files = int(max(v.freeInodes/2, minFreeInodes))
	}
	return share
}

// minFreeBytes returns the free space below which a healthy server may refuse writes or refuse to start.
//
// membershipd keeps a twentieth of the volume in reserve, at least 64 and at most 256 MiB, and a quarter more to
// start. Twice the reserve also leaves room for what the nodes write between two readings.
func (v volume) minFreeBytes() uint64 { return 2 * min(max(v.size/20, 64<<20), 256<<20) }

func (v volume) shortage(dir string) error {
	switch {
	case v.size == 0:
		return nil
	case v.free < v.minFreeBytes():
		return fmt.Errorf("the nodes keep their data in %s, which has %d MiB free and needs %d MiB; free some space there",
			dir, v.free>>20, v.minFreeBytes()>>20)
	case v.inodes > 0 && v.freeInodes < minFreeInodes:
		return fmt.Errorf("the nodes keep their data in %s, which has run out of inodes; delete some files there", dir)
	}
	return nil
}

func descriptorShortage() error {
	if limit := proc.FileLimit(); limit < minFileLimit {
		return fmt.Errorf("a process may open only %d files, and a cluster needs %d; raise the limit with 'ulimit -n'",
			limit, minFileLimit)
	}
	f, err := os.Open(os.DevNull)
	if err == nil {
		_ = f.Close() // nothing was written
	}
	if errors.Is(err, syscall.EMFILE) || errors.Is(err, syscall.ENFILE) {
		return fmt.Errorf("the harness cannot open another file (%w); raise the limit with 'ulimit -n', or lower --procs",
			err)
	}
	return nil
}

// oomKills returns 0 on systems other than Linux.
func oomKills() uint64 {
	stats, _ := os.ReadFile("/proc/vmstat")
	_, rest, _ := strings.Cut(string(stats), "\noom_kill ")
	count, _, _ := strings.Cut(rest, "\n")
	n, _ := strconv.ParseUint(count, 10, 64)
	return n
}
