package suite_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"runtime"
	"sync"
	"testing"
	"time"

	. "github.com/onsi/ginkgo/v2"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/suite"
)

// Ginkgo interrupts a scenario after its timeout. The grace period is for the removal of its
// cluster.
const (
	specTimeout = 30 * time.Minute // with the time in the queue
	fullTimeout = 3 * time.Hour
	gracePeriod = 3 * time.Minute
)

// TestScenarios is started by the chaos command, which prepares a configuration. Without one it is
// skipped.
func TestScenarios(t *testing.T) {
	cfg, ok, err := suite.ReadConfig()
	if err != nil {
		t.Fatal(err)
	}
	if !ok {
		t.Skip("run scenarios with 'make chaos', which builds what they need")
	}
	list, err := cfg.Select()
	if err != nil {
		t.Fatal(err)
	}
	set, err := cfg.Open(t.Context(),
		slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelWarn})))
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := set.Backend.Close(); err != nil {
			t.Errorf("close the backend: %v", err)
		}
	}()
	progress, gone, err := progressTo(os.Getenv(suite.ProgressEnv))
	if err != nil {
		t.Fatal(err)
	}
	set.Progress = progress
	specs(list, set, cfg, gone)
	sc, rc := GinkgoConfiguration()
	sc.RandomizeAllSpecs = true // otherwise Ginkgo ignores priorities within a container, and sorts by name
	rc.GithubOutput = os.Getenv("GITHUB_ACTIONS") == "true"
	RunSpecs(t, "unibus chaos", sc, rc)
}

func specs(list []engine.Scenario, set engine.Settings, cfg suite.Config, gone <-chan struct{}) {
	timeout := specTimeout + 3*cfg.Random.For // For does not count waits for convergence
	if cfg.Full {
		timeout = fullTimeout
	}
	Describe("a cluster of three", func() {
		for i, s := range list {
			name, inOrder := s.Name+": "+s.Doc, SpecPriority(len(list)-i)
			It(name, Label(s.Family), inOrder, SpecTimeout(timeout), GracePeriod(gracePeriod), func(ctx SpecContext) {
				run, stop := until(ctx, gone)
				defer stop()
				leave, err := suite.Enter(run, s.Name, set.Progress)
				if err != nil {
					Fail("the harness failed: " + err.Error())
				}
				defer leave()
				p, dir, err := engine.Execute(run, s, set)
				if err != nil {
					Fail("the harness failed: " + err.Error())
				}
				AddReportEntry("proof", dir)
				if p.Stalled() {
					Skip("STALLED, so the last spec repeats it: " + p.Why)
				}
				switch p.Status {
				case reports.StatusPass:
				case reports.StatusNotRun:
					Skip("NOT RUN: " + p.Why)
				default:
					Fail(string(p.Status) + ": " + p.Why)
				}
			})
		}
		It("scenarios in which the machine stalled run once more, alone", Serial, GracePeriod(gracePeriod),
			func(ctx SpecContext) {
				run, stop := until(ctx, gone)
				defer stop()
				if err := repeatStalled(run, set, cfg, timeout); err != nil {
					Fail(err.Error())
				}
			})
	})
}

// repeatStalled returns an error for each repeat that does not pass.
func repeatStalled(ctx context.Context, set engine.Settings, cfg suite.Config, timeout time.Duration) error {
	runtime.SetDefaultGOMAXPROCS() // the other processes have ended
	list, err := cfg.Select()
	errs := []error{err}
	for _, s := range list {
		limited, cancel := context.WithTimeout(ctx, timeout)
		p, err := suite.Repeat(limited, s, set)
		cancel()
		if err == nil && p != nil {
			AddReportEntry(s.Name, string(p.Status)+": "+p.Why)
			if p.Status != reports.StatusPass {
				err = fmt.Errorf("%s: %s: %s", s.Name, p.Status, p.Why)
			}
		}
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

// errGone ends scenarios whose command was killed, and can no longer interrupt them.
var errGone = errors.New("the command that started this run is gone")

// until returns a context that also ends when gone is closed. A signal to this process would not
// do: Ginkgo skips the removal of clusters after a second one.
func until(ctx context.Context, gone <-chan struct{}) (context.Context, func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	go func() {
		select {
		case <-gone:
			cancel(errGone)
		case <-ctx.Done():
		}
	}()
	return ctx, func() { cancel(nil) }
}

// progressTo sends progress to the command's socket. The command never writes to it: when a read
// ends, the command is gone and the channel is closed. Without a path there is no command.
func progressTo(path string) (func(engine.Progress), <-chan struct{}, error) {
	if path == "" {
		return nil, nil, nil
	}
	conn, err := net.Dial("unix", path)
	if err != nil {
		return nil, nil, fmt.Errorf("%w: %w", errGone, err)
	}
	gone := make(chan struct{})
	go func() {
		_, _ = io.Copy(io.Discard, conn) // any end means the same
		close(gone)
	}()
	var mu sync.Mutex
	enc := json.NewEncoder(conn)
	return func(p engine.Progress) {
		mu.Lock()
		defer mu.Unlock()
		_ = enc.Encode(p) // progress is for display only
	}, gone, nil
}
