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

	"github.com/unibus/unibus/sut/await"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/process"
	"github.com/unibus/unibus/sut/cluster/program"
)

// A workspace has the folders of a run: the source tree, one for results, and a temporary one.
type workspace struct{ tree, out, scratch string }

// program is not temporary, so that the next run need not link it again.
func (w workspace) program(name string) string { return filepath.Join(w.out, "programs", name) }
func (w workspace) logs() string               { return filepath.Join(w.out, "logs") }
func (w workspace) report() string             { return filepath.Join(w.out, "report.json") }
func (w workspace) keyFile() string            { return filepath.Join(w.scratch, "admin.nk") }
func (w workspace) temp() string               { return filepath.Join(w.scratch, "tmp") }
func (w workspace) goEnv() []string            { return []string{"CGO_ENABLED=0", "GOTMPDIR=" + w.temp()} }

// buildServers returns the daemon and the control. One command builds both with the caller's GOFLAGS and
// GOTOOLCHAIN, so they have the same nats-server, even one that a -modfile replaces.
func (w workspace) buildServers(ctx context.Context) (builds [2]cluster.Build, err error) {
	if _, err := output(ctx, w.tree, w.goEnv(), "go", "build", "-trimpath", "-buildvcs=false", "-ldflags=-s -w",
		"-o", w.program("")+"/", "./cmd/membershipd", "github.com/nats-io/nats-server/v2", "cmd/test2json"); err != nil {
		return builds, err
	}
	for i, kind := range []cluster.Kind{cluster.Membershipd, cluster.NATSServer} {
		if builds[i], err = program.File(ctx, kind, w.program(string(kind))); err != nil {
			break
		}
	}
	return builds, err
}

// newAdmin writes the key with which the tests log in, and returns its public part.
func (w workspace) newAdmin() (string, error) {
	key, err := nkeys.CreateUser()
	if err != nil {
		return "", err
	}
	seed, errSeed := key.Seed()
	public, errPublic := key.PublicKey()
	return public, errors.Join(errSeed, errPublic, os.WriteFile(w.keyFile(), seed, 0o600))
}

// runTests compares procs tests at a time, each on a pair of clusters. With an error it returns the
// results so far.
func (w workspace) runTests(ctx context.Context, builds [2]cluster.Build, tests []test, procs int,
	listed differences) ([]result, error) {
	admin, err := w.newAdmin()
	if err != nil {
		return nil, err
	}
	slices.SortStableFunc(tests, func(a, b test) int {
		return slices.Index(paging, a.function) - slices.Index(paging, b.function)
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
			defer func() { err = errors.Join(err, backend.Close()) }() //nolint:contextcheck // it outlasts ctx
			var sides [2]*side
			for i, b := range builds {
				// The deadlines in the tests assume nats-server's default: no fsync for each message.
				sides[i] = &side{workspace: w, backend: backend, spec: cluster.Spec{RunID: "conformance",
					Name: string(b.Kind), Build: b, Size: nodes, AdminKey: admin, PlainText: true, Sync: "2m0s"}}
			}
			for t := range queue {
				began := time.Now()
				results, err := compare(t.name(), w.trier(ctx, sides, t), !slices.Contains(paging, t.function), listed)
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

// trier runs both sides at once, so that a busy machine slows them alike.
func (w workspace) trier(ctx context.Context, sides [2]*side, t test) trier {
	number := 0
	return func(replicate bool) (daemon, control try, err error) {
		number++
		var tries [2]try
		err = await.Each(len(sides), func(i int) (err error) {
			logs := filepath.Join(w.logs(), t.name(), fmt.Sprint(sides[i].spec.Name, "-", number))
			tries[i], err = sides[i].try(ctx, t, replicate, logs)
			return err
		})
		return tries[0], tries[1], err
	}
}
