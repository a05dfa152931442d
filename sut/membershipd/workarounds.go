package membershipd

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/health"
	"github.com/unibus/unibus/sut/membershipd/internal/clock"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
)

// The daemon works around bugs of the nats-server that it embeds. Each workaround has a name and a switch (package
// workaround), and many rely on the server's private fields, which package seam accesses. This file checks at the
// start that those fields are as expected, and reports the workarounds' states.

// DescribeServer describes the nats-server in this binary, and the state that each workaround would have on a node
// whose [Config.DisableWorkaround] is disable. It fails if the daemon cannot hook into that server's internals.
func DescribeServer(disable []string) (health.Server, error) {
	set, err := newWorkarounds(disable)
	if err != nil {
		return health.Server{}, err
	}
	untested, err := seam.Check(true /* allowUntested */)
	if err != nil {
		return health.Server{}, err
	}
	s := serverBuild{workarounds: set, untested: untested}.status()
	s.Bugs = workaround.UnguardedBugs() // the known bugs of this server version that have no workaround
	// status has listed the workarounds in the same order. Kept is the reason why one stays on despite a fix.
	for i, row := range set.List() {
		w := &s.Workarounds[i]
		w.Harm, w.Bug, w.FixedIn, w.Kept = string(row.Harm), row.Bug, row.FixedIn, row.Kept
	}
	return s, nil
}

// workarounds returns the configured set of workarounds. --on-clock=ignore also disables the clock-age workaround.
func (c Config) workarounds() (*workaround.Set, error) {
	if c.OnClock == clock.Ignore {
		return newWorkarounds(append([]string{workaround.ClockAge.String()}, c.DisableWorkaround...))
	}
	return newWorkarounds(c.DisableWorkaround)
}

func newWorkarounds(disable []string) (*workaround.Set, error) {
	set, err := workaround.New(disable)
	if err != nil {
		return nil, fmt.Errorf("%w: --disable-workaround: %w", ErrConfig, err)
	}
	return set, nil
}

// serverBuild describes the nats-server in this binary, and the workarounds that a node applies to it.
type serverBuild struct {
	workarounds *workaround.Set
	untested    bool // the daemon has not been tested with this version of nats-server
}

// checkServer verifies that the daemon can hook into the nats-server in this binary, and logs disabled workarounds. It
// must pass before anything touches the data directory, because without the workarounds the server can drop messages
// when it opens the store.
func checkServer(ctx context.Context, cfg Config, log *slog.Logger) (serverBuild, error) {
	check := cfg.checkSeam // set by tests
	if check == nil {
		check = seam.Check
	}
	untested, err := check(cfg.AllowUntestedServer)
	switch {
	case errors.Is(err, seam.ErrUntested):
		return serverBuild{}, fmt.Errorf("%w: %w; build with a tested version, or give --allow-untested-server",
			ErrConfig, err)
	case err != nil:
		return serverBuild{}, fmt.Errorf("%w; the data directory was not touched; build with nats-server %s", err,
			strings.Join(seam.TestedVersions(), " or "))
	case untested:
		log.Warn("the daemon is not tested with this nats-server: a workaround may fail unnoticed",
			"nats_server", server.VERSION, "tested", strings.Join(seam.TestedVersions(), " "))
	}
	set := workaround.FromContext(ctx)
	for _, w := range set.List() {
		if w.State == workaround.Disabled {
			log.Warn("a workaround is disabled", "name", w.Name, "harm", w.Harm, "bug", w.Bug)
		}
	}
	return serverBuild{workarounds: set, untested: untested}, nil
}

// status returns the server's part of the node status. It omits the descriptions of bugs, because monitoring systems
// request the status often.
func (b serverBuild) status() health.Server {
	s := health.Server{Version: server.VERSION, Untested: b.untested, MissingFixes: len(workaround.UnguardedBugs())}
	if s.MissingFixes > 0 {
		s.FixedIn = workaround.AllFixesVersion
	}
	for _, w := range b.workarounds.List() {
		s.Workarounds = append(s.Workarounds, health.Workaround{Name: w.Name, State: string(w.State), Actions: w.Actions})
	}
	return s
}
