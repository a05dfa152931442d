// Command trial implements 'make seam', which checks whether the daemon is compatible with the nats-server version
// that the go command selects. Run it in the repository root.
//
// It first checks the seam: the daemon's assumptions about nats-server's internals (see package seam). It then runs
// each workaround's tests with the workaround on and off, and compares the resulting verdict with what the table in
// package workaround expects.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"log"
	"os"
	"os/signal"
	"slices"
	"syscall"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
)

const usage = `usage: make seam [NATS=VERSION|FOLDER] [ONLY="NAME..."] [PIN=1]
       go run ./sut/membershipd/internal/workaround/trial [flags] [NAME...]

Says of each workaround whether this nats-server needs it. Exits with 1 if the seam or a workaround
is broken, or if the table has a workaround on that is not needed; with 2 if the trial could not run.`

const (
	exitMismatch = 1
	exitError    = 2
)

var errMismatch = errors.New("the daemon does not fit this nats-server")

type options struct {
	names        []string
	logs         string
	parallel     int
	record, json bool
}

// A report is the output of -json.
type report struct {
	Server      string   `json:"server"`
	Seam        string   `json:"seam_failures,omitempty"`
	Changed     string   `json:"changed_functions,omitempty"`
	Workarounds []result `json:"workarounds"`
}

func main() {
	var o options
	flag.BoolVar(&o.record, "record", false, "if all is well, record the server as tested")
	flag.BoolVar(&o.json, "json", false, "print the result as JSON, and the progress to standard error")
	flag.StringVar(&o.logs, "logs", "bin/seam-logs", "`folder` for the output of the tests")
	flag.IntVar(&o.parallel, "parallel", 6, "workarounds at a time; their tests mostly wait")
	flag.Usage = func() {
		fmt.Fprintln(os.Stderr, usage)
		flag.PrintDefaults()
	}
	flag.Parse()
	o.names = flag.Args()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := run(ctx, o)
	stop()
	if err == nil {
		return
	}
	fmt.Fprintln(os.Stderr, "make seam:", err)
	if errors.Is(err, errMismatch) {
		os.Exit(exitMismatch)
	}
	os.Exit(exitError)
}

func run(ctx context.Context, o options) error {
	workarounds, err := o.selectedWorkarounds()
	if err != nil {
		return err
	}
	out := log.New(os.Stdout, "", 0)
	if o.json {
		out.SetOutput(os.Stderr)
	}
	tests, err := newRunner(o.logs)
	if err != nil {
		return err
	}
	defer tests.close()
	r := report{Server: server.VERSION}
	if err := r.checkSeam(ctx, tests, out); err != nil {
		return err
	}
	if r.Workarounds, err = tryAll(ctx, tests, workarounds, o.parallel, out); err != nil {
		return err
	}
	if o.json {
		if err := json.NewEncoder(os.Stdout).Encode(r); err != nil {
			return err
		}
	}
	if !r.summarize(out) {
		return fmt.Errorf("%w; the output of the tests is in %s", errMismatch, o.logs)
	}
	if o.record {
		return tests.recordDigests(ctx)
	}
	return nil
}

// selectedWorkarounds returns the workarounds named on the command line, or all of them if none is named.
func (o options) selectedWorkarounds() ([]workaround.Status, error) {
	all := workaround.Defaults()
	if len(o.names) == 0 {
		return all, nil
	}
	if o.record {
		return nil, errors.New("a server counts as tested only after a trial of all workarounds")
	}
	for _, name := range o.names {
		if _, err := workaround.ByName(name); err != nil {
			return nil, err
		}
	}
	return slices.DeleteFunc(all, func(w workaround.Status) bool { return !slices.Contains(o.names, w.Name) }), nil
}

// summarize prints the totals, and reports whether the seam is intact and every verdict is as expected.
func (r *report) summarize(out *log.Logger) bool {
	count := map[verdict]int{}
	for _, w := range r.Workarounds {
		count[w.Verdict]++
	}
	out.Printf("\nnats-server %s: %d needed, %d assumed, %d not needed, %d broken\n", r.Server, count[needed],
		count[assumed], count[notNeeded], count[broken])
	if r.Seam != "" {
		out.Printf("the seam is broken:\n%s", r.Seam)
	}
	return r.Seam == "" && !slices.ContainsFunc(r.Workarounds, func(w result) bool { return !w.Expected })
}
