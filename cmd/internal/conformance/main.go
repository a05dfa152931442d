// Command conformance runs the JetStream, key-value and object-store tests of nats.go on three daemons,
// and on three plain nats-servers as the control. See sut/membershipd/CONFORMANCE.md.
package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"log"
	"os"
	"os/signal"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"syscall"

	"github.com/unibus/unibus/sut/cluster/program"
)

type options struct {
	run   regexp.Regexp
	out   string
	procs int
	json  bool
}

func main() {
	log.SetFlags(0)
	var o options
	flag.TextVar(&o.run, "run", regexp.MustCompile(""), "only the top-level tests that match this `regexp`, "+
		"such as jetstream/TestKeyValue")
	flag.StringVar(&o.out, "out", "proofs-conformance", "`folder` for report.json and the logs of failures")
	flag.IntVar(&o.procs, "procs", min(runtime.NumCPU(), 8), "tests at a time, each with two clusters")
	flag.BoolVar(&o.json, "json", false, "print the report as JSON")
	flag.Parse()
	if flag.NArg() > 0 || o.procs < 1 || o.out == "" {
		flag.Usage()
		os.Exit(exitError)
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	code, err := o.execute(ctx)
	if ctx.Err() != nil {
		code = exitInterrupted
	} else if err != nil {
		log.Print("conformance: ", err)
		code = exitError
	}
	stop()
	os.Exit(code)
}

func (o *options) execute(ctx context.Context) (code int, err error) {
	w, err := newWorkspace(o.out)
	defer func() { err = errors.Join(err, os.RemoveAll(w.scratch)) }()
	if err != nil {
		return 0, err
	}
	r, err := o.measure(ctx, w)
	if err != nil {
		return 0, err
	}
	encoded, err := json.MarshalIndent(r, "", "  ")
	if err != nil {
		return 0, err
	}
	text := fmt.Sprintf("\n%sThe report and the logs of failures are in %s.", r, o.out)
	if o.json {
		text = string(encoded)
	}
	_, err = fmt.Fprintln(os.Stdout, text)
	return r.ExitCode, errors.Join(err, writeFile(w.report(), encoded))
}

// newWorkspace also removes the results of an earlier run.
func newWorkspace(out string) (w workspace, err error) {
	if w.tree, err = program.FindSource("."); err != nil {
		return w, err
	}
	if w.out, err = filepath.Abs(out); err != nil {
		return w, err
	}
	if w.scratch, err = os.MkdirTemp("", "unibus-conformance-"); err != nil {
		return w, err
	}
	for _, s := range suites {
		err = errors.Join(err, os.RemoveAll(filepath.Join(w.logs(), s.name)))
	}
	return w, errors.Join(err, os.RemoveAll(w.report()), os.Mkdir(w.temp(), 0o700))
}

// measure returns an error if no test could begin. Later errors are part of the report.
func (o *options) measure(ctx context.Context, w workspace) (*report, error) {
	page, err := os.ReadFile(filepath.Join(w.tree, manual))
	if err != nil {
		return nil, err
	}
	listed, err := readDifferences(string(page))
	if err != nil {
		return nil, err
	}
	log.Print("building the tests of nats.go")
	client, tests, err := w.buildTests(ctx)
	if err != nil {
		return nil, err
	}
	tests = slices.DeleteFunc(tests, func(t test) bool { return !o.run.MatchString(t.name()) })
	if len(tests) == 0 {
		return nil, fmt.Errorf("no top-level test matches %q; names look like jetstream/TestKeyValueBasics", &o.run)
	}
	log.Print("building membershipd and nats-server")
	builds, err := w.buildServers(ctx)
	if err != nil {
		return nil, err
	}
	r := &report{Client: client, Server: builds[1].Version, Run: o.run.String()}
	if r.Results, err = w.runTests(ctx, builds, tests, o.procs, listed); err != nil {
		r.Errors = []string{"the run is incomplete: " + cmp.Or(context.Cause(ctx), err).Error()}
	}
	r.conclude(listed)
	return r, nil
}
