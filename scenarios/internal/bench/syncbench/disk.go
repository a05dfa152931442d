package syncbench

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/unibus/unibus/reports/text"
	"github.com/unibus/unibus/scenarios/internal/bench/testbed"
)

const probeDuration = 200 * time.Millisecond

// disk simulates a slower disk: the file system of dir, with a delay added to each of a server's fsyncs.
//
// strace injects the delay. The slow-fsync fault would distort the rates, because it also sends every write, open
// and rename through FUSE.
type disk struct {
	dir   string
	delay time.Duration
}

// straceFlags returns the strace flags that inject the delay.
//
// They also trace gettid, which every thread of a Go program calls first. Until a thread has made a traced system
// call, strace stops it at every system call.
func (d disk) straceFlags() []string {
	return []string{"-f", "-qq", "--seccomp-bpf", "-o", os.DevNull, "-e", "signal=none",
		"-e", "trace=fsync,fdatasync,gettid",
		"-e", fmt.Sprint("inject=fsync,fdatasync:delay_exit=", d.delay.Microseconds())}
}

// check returns an error if strace cannot inject the delay on this machine.
func (d disk) check(ctx context.Context) error {
	if d.delay == 0 {
		return nil
	}
	// Treat any output as an error. Without seccomp, strace only prints a warning and then slows down every system
	// call.
	output, err := exec.CommandContext(ctx, "strace", append(d.straceFlags(), "true")...).CombinedOutput()
	if len(output) > 0 {
		first, _, _ := strings.Cut(string(output), "\n")
		err = errors.New(first)
	}
	if err != nil {
		return fmt.Errorf("%w; adding a delay needs strace with --seccomp-bpf, and permission to use ptrace", err)
	}
	return nil
}

// program returns the executable to start in place of a server's binary: a script that runs the binary under
// strace, or the binary itself if there is no delay.
func (d disk) program(name, binary string) (string, error) {
	if d.delay == 0 {
		return binary, nil
	}
	strace, err := exec.LookPath("strace") // resolve it here, because nodes have a different PATH
	if err != nil {
		return "", err
	}
	// With -D, the server keeps the script's process ID, and strace exits when the server does.
	words := slices.Concat([]string{strace, "-D"}, d.straceFlags(), []string{binary})
	for i, word := range words {
		words[i] = text.ShellWord(word)
	}
	script := filepath.Join(d.dir, name)
	return script, os.WriteFile(script, fmt.Appendf(nil, "#!/bin/sh\nexec %s \"$@\"\n", strings.Join(words, " ")), 0o700)
}

// syncTime returns the mean time to append one message to a file and sync the file, plus the delay.
func (d disk) syncTime(ctx context.Context) (time.Duration, error) {
	f, err := os.Create(filepath.Join(d.dir, "probe"))
	if err != nil {
		return 0, err
	}
	syncs, took, err := testbed.RunWorkers(ctx, 1, probeDuration, func(context.Context, int) error {
		if _, err := f.Write(payload); err != nil {
			return err
		}
		return f.Sync()
	})
	return took/time.Duration(max(syncs, 1)) + d.delay, errors.Join(err, f.Close())
}
