//go:build !linux

package process

import (
	"errors"
	"fmt"
	"io/fs"
	"os/exec"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/unibus/unibus/sut/base/proc"
	"github.com/unibus/unibus/sut/cluster"
)

// attributes put the daemon into a process group of its own. It survives a killed harness until
// Sweep kills it.
func attributes() *syscall.SysProcAttr { return proc.OwnGroup() }

// procState is the system's state of a process.
type procState struct {
	start   uint64 // seconds since 1970: changes with every restart
	paused  bool
	stopped bool
	zombie  bool
}

// processState asks ps. It returns fs.ErrNotExist if there is no such process.
func processState(pid int) (procState, error) {
	out, err := exec.Command("ps", "-o", "state=,lstart=", "-p", strconv.Itoa(pid)).Output()
	var exit *exec.ExitError
	if errors.As(err, &exit) {
		return procState{}, fs.ErrNotExist
	}
	if err != nil {
		return procState{}, fmt.Errorf("ask ps: %w", err)
	}
	state, started, ok := strings.Cut(strings.TrimSpace(string(out)), " ")
	if !ok || state == "" {
		return procState{}, fs.ErrNotExist
	}
	t, err := time.Parse(time.ANSIC, strings.TrimSpace(started))
	if err != nil {
		return procState{}, fmt.Errorf("read start time: %w", err)
	}
	paused := state[0] == 'T'
	return procState{start: uint64(t.Unix()), paused: paused, stopped: paused, zombie: state[0] == 'Z'}, nil
}

// processUsage is needed only on Linux, because the harness detects no shortage of memory elsewhere.
func processUsage(int) (cluster.ProcessUsage, error) {
	return cluster.ProcessUsage{}, errors.ErrUnsupported
}
