package syncbench

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/unibus/unibus/scenarios/internal/bench/testbed"
)

const probeFor = 200 * time.Millisecond

// A disk is that of dir, with a delay after each fsync of a server.
//
// strace adds the delay. The fault slow-fsync would distort the rates, because its file system also sends every
// write, open and rename through FUSE.
type disk struct {
	dir   string
	delay time.Duration
}

// straceFlags also trace gettid, which each thread of a Go program calls first. Until a thread has made a traced call,
// strace stops it at all of them.
func (d disk) straceFlags() []string {
	return []string{"-f", "-qq", "--seccomp-bpf", "-o", os.DevNull, "-e", "signal=none",
		"-e", "trace=fsync,fdatasync,gettid",
		"-e", fmt.Sprint("inject=fsync,fdatasync:delay_exit=", d.delay.Microseconds())}
}

// check returns why this machine cannot add the delay.
func (d disk) check(ctx context.Context) error {
	if d.delay == 0 {
		return nil
	}
	// Without seccomp, strace only warns, and then slows every system call down.
	said, err := exec.CommandContext(ctx, "strace", append(d.straceFlags(), "true")...).CombinedOutput()
	if len(said) > 0 {
		first, _, _ := strings.Cut(string(said), "\n")
		err = errors.New(first)
	}
	if err != nil {
		return fmt.Errorf("%w; the delay needs an strace with --seccomp-bpf, and the right to trace", err)
	}
	return nil
}

// program returns what to start in place of a server's binary.
func (d disk) program(name, binary string) (string, error) {
	if d.delay == 0 {
		return binary, nil
	}
	strace, err := exec.LookPath("strace") // nodes have another PATH
	if err != nil {
		return "", err
	}
	// With -D the server keeps the id of the process, and strace ends with it.
	words := slices.Concat([]string{strace, "-D"}, d.straceFlags(), []string{binary})
	for i, word := range words {
		words[i] = "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
	}
	script := filepath.Join(d.dir, name)
	return script, os.WriteFile(script, fmt.Appendf(nil, "#!/bin/sh\nexec %s \"$@\"\n", strings.Join(words, " ")), 0o700)
}

// syncTime measures how long it takes to append one message to a file and to sync that, and adds the delay.
func (d disk) syncTime(ctx context.Context) (time.Duration, error) {
	f, err := os.Create(filepath.Join(d.dir, "probe"))
	if err != nil {
		return 0, err
	}
	syncs, took, err := testbed.Loop(ctx, 1, probeFor, func(context.Context, int) error {
		_, err := f.Write(payload)
		return cmp.Or(err, f.Sync())
	})
	return took/time.Duration(max(syncs, 1)) + d.delay, errors.Join(err, f.Close())
}
