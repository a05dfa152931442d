// Package machine tells problems of the machine that runs a cluster from bugs of the build under test.
//
// A server that exits on a full disk, or because the whole CI job was stopped, is behaving correctly. Blaming
// the build would stop a good deploy. Trusting the server's own error message would hide real bugs, because a
// server that leaks descriptors also reports "too many open files". So the harness takes its own measurements:
// [Check] before a run, and a [Watcher] during each scenario. [Problems.ExplainExit] then matches an exit with them.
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
)

// minFileLimit is the lowest limit on open files with which clusters run. It is the traditional default of Linux.
const minFileLimit = 1024

// A Reading is the state of the machine at one moment.
type Reading struct {
	Disk        error  // why the nodes' file system is too full for a cluster; nil if it has room
	Descriptors error  // why file descriptors are too scarce for a cluster; nil if they are not
	OOMKills    uint64 // processes that the kernel has killed for lack of memory since it booted
}

// Check returns why the machine cannot run a cluster now, or nil. The nodes keep their data below dir, which is ""
// if that is unknown.
func Check(dir string) error {
	r := Read(dir)
	return errors.Join(r.Disk, r.Descriptors)
}

// Read measures the machine. What cannot be measured counts as healthy. For dir, see [Check].
func Read(dir string) Reading {
	return Reading{Disk: volumeOf(dir).shortage(dir), Descriptors: descriptorShortage(), OOMKills: oomKills()}
}

// A volume is a file system. The zero value is one that could not be measured.
type volume struct {
	size, free uint64 // bytes
	fewInodes  bool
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
	case v.fewInodes:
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
