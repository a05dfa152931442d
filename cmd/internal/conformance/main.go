// Command conformance runs the JetStream, key-value and object store tests of nats.go against a three-node
// membershipd cluster, and against three plain nats-servers as the control.
//
// It patches a copy of nats.go so that the tests use these clusters (suite.go), runs each test on both clusters, called
// sides (run.go, side.go), and compares the outcomes (verdict.go). It reads the expected differences from
// differences.yaml. 'make conformance' builds and runs it.
//
// # Results
//
// Each test and subtest gets a [verdict]. The output folder receives report.json, and the logs of the test and the
// nodes for each failure. The exit code is 1 if any verdict is "differs", "stale" or "crashed". It is 2 if the run
// could not be made, if too few tests passed or if too many were inconclusive (report.go), and 130 after Ctrl-C.
// A rare bug in membershipd can appear as "flaky", so read that list too.
//
// # How the tests are changed
//
// Both sides run the same test binaries, built from the nats.go release in go.mod with these changes:
//
//   - Each server that a test asks for is an empty cluster of three processes on loopback. Stopping the server stops
//     all three. The client can dial no other address.
//   - Streams get three replicas, because most of membershipd's workarounds for nats-server bugs concern replication.
//     Two kinds of test keep the replica counts that they ask for: tests that the control never passes with three, and
//     the paging tests, which create up to 1,025 streams or consumers. The paging tests' ephemeral consumers last an
//     hour, so that the first does not expire before the last exists.
//   - The client waits 30 ms after it creates a stream or consumer, and between a write and an API call. Most tests
//     were written for one server, and do not give a change time to reach all nodes.
//   - The check that is expected to fail in legacy/TestJetStreamPublish does not end the test, so its later checks run.
//
// The client is an administrator, so roles are not tested. The nodes use no TLS, and sync every two minutes.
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

// execute runs the tests, prints and saves the report, and returns the exit code.
func (o *options) execute(ctx context.Context) (code int, err error) {
	w, err := newWorkspace(o.out)
	defer func() { err = errors.Join(err, os.RemoveAll(w.scratch)) }()
	if err != nil {
		return 0, err
	}
	r, err := o.buildAndRunTests(ctx, w)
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
	return r.ExitCode, errors.Join(err, writeFile(w.reportPath(), encoded))
}

// newWorkspace creates the scratch directory, and removes an earlier run's results from out. The caller must
// remove w.scratch even after an error.
func newWorkspace(out string) (w workspace, err error) {
	if w.sourceDir, err = program.FindSource("."); err != nil {
		return w, err
	}
	if w.out, err = filepath.Abs(out); err != nil {
		return w, err
	}
	if w.scratch, err = os.MkdirTemp("", "unibus-conformance-"); err != nil {
		return w, err
	}
	for _, s := range suites {
		err = errors.Join(err, os.RemoveAll(filepath.Join(w.logDir(), s.name)))
	}
	return w, errors.Join(err, os.RemoveAll(w.reportPath()), os.Mkdir(w.tempDir(), 0o700))
}

// buildAndRunTests builds and runs the selected tests. It returns an error only if the setup fails; errors while
// running tests are recorded in the report.
func (o *options) buildAndRunTests(ctx context.Context, w workspace) (*report, error) {
	content, err := os.ReadFile(filepath.Join(w.sourceDir, differencesFile))
	if err != nil {
		return nil, err
	}
	listed, err := readDifferences(content)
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
	r := &report{Client: client, Server: builds[controlSide].Version, Run: o.run.String()}
	if r.Results, err = w.runTests(ctx, builds, tests, o.procs, listed); err != nil {
		r.Errors = []string{"the run is incomplete: " + cmp.Or(context.Cause(ctx), err).Error()}
	}
	r.conclude(listed)
	return r, nil
}
