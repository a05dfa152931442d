package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/nats-io/nkeys"
	"golang.org/x/sync/errgroup"

	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/process"
	"github.com/unibus/unibus/sut/cluster/program"
)

// This file runs nats.go's own test suite to show that clients see no difference between membershipd and nats-server.
// It builds the servers and distributes the tests over workers. Each test runs on two sides, each a three-node
// cluster: membershipd, and plain nats-server as the control.

// Indexes into the arrays that have an element for each side.
const (
	daemonSide  = 0
	controlSide = 1
)

// workspace holds the directories of a run: the source tree, the output directory and a temporary directory.
type workspace struct{ sourceDir, out, scratch string }

// programPath returns the path of a built binary. It is in the output directory, so that the next run need not link it
// again.
func (w workspace) programPath(name string) string { return filepath.Join(w.out, "programs", name) }
func (w workspace) logDir() string                 { return filepath.Join(w.out, "logs") }
func (w workspace) reportPath() string             { return filepath.Join(w.out, "report.json") }
func (w workspace) keyFile() string                { return filepath.Join(w.scratch, "admin.nk") }
func (w workspace) tempDir() string                { return filepath.Join(w.scratch, "tmp") }
func (w workspace) goEnv() []string                { return []string{"CGO_ENABLED=0", "GOTMPDIR=" + w.tempDir()} }

// buildServers builds membershipd, nats-server and test2json, and returns the first two. A single go command with
// the caller's GOFLAGS and GOTOOLCHAIN builds them, so both use the same nats-server version even with -modfile.
func (w workspace) buildServers(ctx context.Context) (builds [2]cluster.Build, err error) {
	if _, err := output(ctx, w.sourceDir, w.goEnv(), "go", "build", "-trimpath", "-buildvcs=false", "-ldflags=-s -w",
		// With the trailing slash, go build writes all three binaries into that directory.
		"-o", w.programPath("")+"/", "./cmd/membershipd", "github.com/nats-io/nats-server/v2", "cmd/test2json"); err != nil {
		return builds, err
	}
	for i, kind := range []cluster.Kind{daemonSide: cluster.Membershipd, controlSide: cluster.NATSServer} {
		if builds[i], err = program.File(ctx, kind, w.programPath(string(kind))); err != nil {
			break
		}
	}
	return builds, err
}

// newAdmin writes the seed that the tests log in with, and returns its public key.
func (w workspace) newAdmin() (string, error) {
	key, err := nkeys.CreateUser()
	if err != nil {
		return "", err
	}
	seed, err := key.Seed()
	if err != nil {
		return "", err
	}
	if err := os.WriteFile(w.keyFile(), seed, 0o600); err != nil {
		return "", err
	}
	return key.PublicKey()
}

// runTests runs the tests with procs workers, each of which has its own pair of clusters. documented holds the tests
// that are known to differ between the sides. On error it also returns the results so far.
func (w workspace) runTests(ctx context.Context, builds [2]cluster.Build, tests []test, procs int,
	documented differences) ([]result, error) {
	admin, err := w.newAdmin()
	if err != nil {
		return nil, err
	}
	// The paging tests create up to 1,025 streams or consumers, which can overload a small machine, so run them last.
	// Index is -1 for all other tests.
	slices.SortStableFunc(tests, func(a, b test) int {
		return slices.Index(pagingTests, a.function) - slices.Index(pagingTests, b.function)
	})
	queue := make(chan test, len(tests))
	for _, t := range tests {
		queue <- t
	}
	close(queue)
	var (
		mu   sync.Mutex
		done [][]result
	)
	group, ctx := errgroup.WithContext(ctx)
	for range procs {
		group.Go(func() (err error) {
			backend := process.New(process.Options{})
			defer func() { err = errors.Join(err, backend.Close()) }() //nolint:contextcheck // must run after ctx ends
			var sides [2]*side
			for i, b := range builds {
				// The deadlines in the tests assume nats-server's default: no fsync for each message.
				sides[i] = &side{workspace: w, backend: backend, spec: cluster.Spec{RunID: "conformance",
					Name: string(b.Kind), Build: b, Topology: cluster.Single(nodes, 0),
					AdminKey: admin, PlainText: true, Sync: "2m0s"}}
			}
			for t := range queue {
				began := time.Now()
				// Tests normally run with their streams raised to three replicas. For a paging test that would be too
				// many Raft groups. compare repeats the test until it has a verdict.
				replicate := !slices.Contains(pagingTests, t.function)
				results, err := compare(t.name(), w.attemptFunc(ctx, sides, t), replicate, documented)
				if err != nil {
					return fmt.Errorf("%s: %w", t.name(), err)
				}
				mu.Lock()
				done = append(done, results)
				log.Printf("%3d/%d %s: %s (%.0f s)", len(done), len(tests), t.name(), summary(results),
					time.Since(began).Seconds())
				mu.Unlock()
			}
			return nil
		})
	}
	err = group.Wait()
	return slices.Concat(done...), err
}

// attemptFunc returns a function that runs t on both sides in parallel, so that a busy machine slows them equally.
func (w workspace) attemptFunc(ctx context.Context, sides [2]*side, t test) attemptFunc {
	number := 0
	return func(replicate bool) (daemon, control attempt, err error) {
		number++
		var tries [2]attempt
		err = await.Each(len(sides), func(i int) (err error) {
			logs := filepath.Join(w.logDir(), t.name(), fmt.Sprint(sides[i].spec.Name, "-", number))
			tries[i], err = sides[i].attempt(ctx, t, replicate, logs)
			return err
		})
		return tries[daemonSide], tries[controlSide], err
	}
}
