// Package app runs a user's applications beside a cluster, breaks them, and makes the claims about
// them.
//
//	Guest ── instance ── process ──> tap ──> cluster
//	             └── its output ──> log, operations, claims
package app

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/internal/tap"
	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/sut/await"
	"github.com/unibus/unibus/sut/cluster"
)

// Names in the history.
const (
	appTarget      = "application" // of the operations that it reports, and of the count of its exits
	claimPrefix    = "claim: "
	appConnects    = "start of the application"
	appRecovers    = "recovery of the application"
	appReadable    = "reading a claim of the application"
	unexaminedNote = "not examined"
)

// Guest is the applications of one run, as a client of the cluster.
type Guest struct {
	Config

	host  host
	grace time.Duration // from SIGTERM to SIGKILL

	env       *workload.Env
	tap       *tap.Tap
	roots     []byte // the authorities of TLS, as PEM; nil for plain text
	instances []*instance
}

var _ workload.Workload = (*Guest)(nil)

// Guest returns new applications, for one run.
func (c Config) Guest() *Guest { return &Guest{Config: c, host: thisHost(), grace: stopGrace} }

// Name implements workload.Workload.
func (g *Guest) Name() string { return "your application" }

// Setup implements workload.Workload.
func (g *Guest) Setup(_ context.Context, e *workload.Env) (err error) {
	g.env = e
	opts := tap.Options{Recorder: e.Recorder, Host: g.host.harnessIP(), Rules: g.Follows}
	if workload.Authorities(e.Cluster) != nil {
		trust := e.Cluster.(cluster.Secured).Trust()
		if opts.TLS, err = tap.TLS(trust, opts.Host); err != nil {
			return fmt.Errorf("make a certificate for the application's connections: %w", err)
		}
		g.roots, opts.TLSFirst = trust.ClientRoots, handshakeFirst(e.Cluster.Spec().Config)
	}
	if g.tap, err = tap.New(opts); err != nil {
		return err
	}
	for _, spec := range g.Specs {
		for i, name := range spec.Names() {
			in := &instance{guest: g, spec: spec, name: name, number: i + 1}
			if in.line, err = g.tap.Instance(name, in.nodes); err != nil {
				return err
			}
			if in.log, err = openLog(e.LogDir, name); err != nil {
				return fmt.Errorf("keep the output of the application: %w", err)
			}
			in.out = newOutput(e.Recorder, name, in.log)
			g.instances = append(g.instances, in)
		}
	}
	return nil
}

func handshakeFirst(c *cluster.ServerConfig) bool {
	if c == nil {
		return false
	}
	tls, _ := c.Settings["tls"].(map[string]any)
	return tls["handshake_first"] != nil
}

func logName(instance string) string {
	if instance == DefaultName {
		return "application.log"
	}
	return "application-" + instance + ".log"
}

func openLog(dir, instance string) (*os.File, error) {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, err
	}
	return os.OpenFile(filepath.Join(dir, logName(instance)), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
}

// Run starts all instances, and again as the file says, until ctx ends.
func (g *Guest) Run(ctx context.Context, e *workload.Env) error {
	life, stop := context.WithCancel(context.WithoutCancel(ctx))
	end := sync.OnceFunc(func() { // before any instance is stopped
		e.Recorder.Traffic(history.Traffic{Kind: history.AppEnd})
		stop()
	})
	defer g.tap.Flush()
	defer end()
	context.AfterFunc(ctx, end)
	return await.Each(len(g.instances), func(i int) error { return g.instances[i].run(life) })
}

// Close implements workload.Workload.
func (g *Guest) Close() {
	if g.tap != nil {
		g.tap.Close()
	}
	for _, in := range g.instances {
		_ = in.log.Close() // each write was checked
	}
}
