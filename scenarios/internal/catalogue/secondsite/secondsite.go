// Package secondsite has the scenario that loses a whole site.
package secondsite

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/catalogue/operator"
	"github.com/unibus/unibus/scenarios/traffic"
	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/cluster"
)

const (
	site = "second" // the name of its user at the first site

	mirrorBehind = "the mirror is behind" // in a refusal of "mirror promote"

	minOps      = 400              // before the first site is lost
	opsAfter    = 60               // at the second one
	commandTime = 30 * time.Second // of one command of an administrator
	lagSamples  = 10
	lagEvery    = 200 * time.Millisecond
	lagLimit    = 30 * time.Second // until the mirror has a message that the stream has

	// maxLost is how many seconds of acknowledged messages may be lost. A mirror gets each message a few
	// milliseconds after its ack, unless the machine is busy.
	maxLost = 3
	lagName = "mirror-lag"
	siteEnd = "site-lost"
)

// Scenario mirrors the orders at a second site, kills the first site, and goes on at the second.
func Scenario() engine.Scenario {
	return engine.Scenario{
		Name: "second-site", Family: "second-site", Only: cluster.Membershipd, Nightly: true, Seconds: 60,
		Topology: engine.TwoSites(),
		Cluster:  engine.Cluster{SecondSite: true},
		Doc: "a cluster at a second site mirrors a stream, and all nodes of the first site are killed at once: the mirror " +
			"is promoted to replace the stream, and only the most recent messages may be lost",
		Needs: []cluster.Capability{cluster.CapLifecycle, cluster.CapMembers},
		Steps: func(p *engine.Plan) []engine.Step {
			orders, later := traffic.Orders(), traffic.Orders()
			later.Label = "later"
			return []engine.Step{
				engine.StartAll(), engine.Converge("first start"), use("second", engine.SecondSite()), engine.StartAll(),
				engine.Converge("first start of the second site"), use("first", p.Nodes()), engine.StartLoad(orders),
				engine.Do("mirror the orders", mirrorOrders), engine.MoreOps(minOps),
				engine.Do("measure how far the mirror is behind", measureLag),
				engine.StopAll(syscall.SIGKILL), engine.Mark(siteEnd), engine.PauseLoad(),
				use("second", engine.SecondSite()), engine.Do("promote the mirror", promote), engine.StartLoad(later),
				engine.MoreOps(opsAfter), engine.StopLoad(), engine.Converge("at the end"),
			}
		},
		Claims: claims,
	}
}

func claims(r *engine.Run) []reports.Claim {
	return []reports.Claim{
		engine.Claim("lost-with-the-site", fmt.Sprintf("The mirror holds the stream's messages from the first one onwards, "+
			"with the same sequence numbers. Only messages acknowledged in the last %d s before the site was lost may be "+
			"missing.", maxLost),
			check.StreamAccounting{Target: traffic.OrdersStream, MinAcked: minOps, LostSite: siteEnd, MaxLostSeconds: maxLost}),
		engine.Claim("mirror-follows", fmt.Sprintf("While the first site is up, every sampled message reaches the mirror "+
			"within %d s.", maxLost),
			check.Measured{Names: []string{lagName}, Min: lagSamples, Bounds: []check.Bound{check.AtMost("seconds", maxLost)}}),
		engine.Converged(r),
		engine.EnoughTraffic(check.Preconditions{MinOps: minOps + opsAfter, Marks: []string{siteEnd},
			Drained: []string{traffic.OrdersStream}}),
	}
}

// use says which site the next steps and new clients use.
func use(name string, nodes []cluster.NodeID) engine.Step {
	return engine.Do("turn to the "+name+" site", func(_ context.Context, r *engine.Run) error {
		return r.SetMembers(nodes...)
	})
}

// at runs f with the options by which an administrator reaches the nodes that are in use.
func at(ctx context.Context, r *engine.Run, f func(login []string) error) error {
	dir, err := os.MkdirTemp("", "unibus-site-")
	if err != nil {
		return fmt.Errorf("run a command: %w", err)
	}
	login, err := operator.Login(ctx, r, dir)
	if err == nil {
		err = f(login)
	}
	return errors.Join(err, os.RemoveAll(dir))
}

// run runs a command of membershipd, and notes what it prints.
func run(ctx context.Context, r *engine.Run, args ...string) error {
	ctx, cancel := context.WithTimeout(ctx, commandTime)
	defer cancel()
	var out strings.Builder
	exit, err := operator.Exec(ctx, r, &out, args...)
	command := "membershipd " + strings.Join(args[:3], " ")
	r.Note(command, strings.TrimSpace(out.String()))
	if exit != 0 && (err == nil || ctx.Err() != nil) {
		return engine.ClusterFailed(fmt.Errorf("%s: exit code %d: %s", command, exit, &out))
	}
	return err
}

// mirrorOrders lets the second site connect, and creates the mirror there.
func mirrorOrders(ctx context.Context, r *engine.Run) error {
	if err := r.Env.Control(ctx, "users.add", map[string]string{"name": site, "nkey": r.SiteKey, "role": "site"},
		&struct{}{}); err != nil {
		return engine.ClusterFailed(err)
	}
	return at(ctx, r, func(first []string) error {
		if err := r.SetMembers(engine.SecondSite()...); err != nil {
			return err
		}
		err := at(ctx, r, func(second []string) error {
			for i, option := range second {
				if name, ok := strings.CutPrefix(option, "--"); ok {
					second[i] = "--to-" + name
				}
			}
			return run(ctx, r, slices.Concat([]string{"mirror", "add", traffic.OrdersStream, site}, first, second)...)
		})
		return errors.Join(err, r.SetMembers(r.Plan.Nodes()...))
	})
}

// measureLag measures how long the newest message takes to the second site, while clients publish.
func measureLag(ctx context.Context, r *engine.Run) error {
	first, err := r.Env.Connect(ctx, "lag-first", 0)
	if err != nil {
		return err
	}
	defer first.Close()
	if err := r.SetMembers(engine.SecondSite()...); err != nil {
		return err
	}
	second, err := r.Env.Connect(ctx, "lag-second", 0)
	if err := errors.Join(err, r.SetMembers(r.Plan.Nodes()...)); err != nil {
		return err
	}
	defer second.Close()
	for range lagSamples {
		newest, err := lastOf(ctx, first)
		if err != nil {
			return engine.ClusterFailed(err)
		}
		began := time.Now()
		if err := r.Until(ctx, lagLimit, "message at the second site", func(ctx context.Context) bool {
			got, err := lastOf(ctx, second)
			return err == nil && got >= newest
		}); err != nil {
			return err
		}
		r.Measure(lagName, "", map[string]any{"seconds": time.Since(began).Seconds()})
		if !await.Sleep(ctx, lagEvery) {
			return ctx.Err()
		}
	}
	return nil
}

func lastOf(ctx context.Context, c *workload.Client) (uint64, error) {
	ctx, cancel := context.WithTimeout(ctx, workload.APITimeout)
	defer cancel()
	s, err := c.JS.Stream(ctx, traffic.OrdersStream)
	if err != nil {
		return 0, err
	}
	return s.CachedInfo().State.LastSeq, nil
}

// promote fails over as the manual says. The site is killed under load, so the mirror may know of messages that it will
// never get. Only that refusal is overridden, and the claim "lost-with-the-site" limits how many they are.
func promote(ctx context.Context, r *engine.Run) error {
	return at(ctx, r, func(login []string) error {
		args := append([]string{"mirror", "promote", traffic.OrdersStream}, login...)
		err := run(ctx, r, args...)
		if err != nil && strings.Contains(err.Error(), mirrorBehind) {
			err = run(ctx, r, append(args, "--force")...)
		}
		return err
	})
}
