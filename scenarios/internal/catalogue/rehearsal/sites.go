package rehearsal

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/base/wording"
	"github.com/unibus/unibus/scenarios/traffic"
	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/sut/cluster"
)

const (
	secondSite   = "east"
	leafnodePort = "7422"
	mirrorLimit  = 30 * time.Second // until the mirror has caught up, without clients
)

func lastLine(s string) string {
	s = strings.TrimSpace(s)
	return s[strings.LastIndex(s, "\n")+1:]
}

// prepareSites makes the settings for single sign-on and the second site. They come into force with
// the address of the next host, because each change restarts every node.
func (w *workstation) prepareSites(second *workstation) []engine.Step {
	w.issuer = &issuer{}
	return []engine.Step{
		engine.StartLoad(w.issuer),
		w.onEachHost("trust in the issuer", func(ctx context.Context, _ *engine.Run, id cluster.NodeID) error {
			return w.trust(ctx, id)
		}),
		engine.Do("write the settings for single sign-on and a second site", func(context.Context, *engine.Run) error {
			w.settings = map[string]string{}
			for name, value := range map[string]string{"OIDC_ISSUER": w.issuer.url, "OIDC_AUDIENCE": audience,
				"OIDC_ROLES": group + ":member", "LEAFNODE_PORT": leafnodePort} {
				w.settings[name+"=\n"] = name + "=" + value + "\n"
			}
			return nil
		}),
		w.run("key and user of the second site", func(ctx context.Context) (int, error) {
			if err := second.open(w.r); err != nil {
				return 0, err
			}
			if err := os.MkdirAll(second.path("secrets"), 0o700); err != nil {
				return 0, fmt.Errorf("create the folder of the second site: %w", err)
			}
			public, err := second.newKey(ctx, second.secret("site.nk"))
			if err != nil {
				return 0, err
			}
			return w.admin(ctx, "n1", "user", "add", secondSite, "--role", "site", "--nkey", public)
		}),
	}
}

// at says which site the next steps use.
func at(site string, nodes []cluster.NodeID) engine.Step {
	return engine.Do("turn to the "+site+" site", func(_ context.Context, r *engine.Run) error {
		return r.SetMembers(nodes...)
	})
}

// mirror is the chapter about a second site.
func (w *workstation) mirror(firstSite []cluster.NodeID, second *workstation) []engine.Step {
	return []engine.Step{
		at("second", engine.SecondSite()),
		w.run("certificates of the second site", func(ctx context.Context) (int, error) {
			if err := copyFile(w.secret("client-trust.crt"), second.secret("first-site.crt")); err != nil {
				return 0, err
			}
			var first []string
			for _, id := range firstSite {
				first = append(first, w.hosts.Address(id)+":"+leafnodePort)
			}
			second.settings = map[string]string{"FIRST_SITE=\n": "FIRST_SITE=" + strings.Join(first, ",") + "\n",
				"BACKUP_NODE=n1,n2": "BACKUP_NODE="}
			if err := second.writeNodes(3); err != nil {
				return 0, err
			}
			return second.certs(ctx)
		}),
		w.run("first administrator of the second site", func(ctx context.Context) (int, error) {
			return second.seedAdmin(ctx, secondSite+"-admin")
		}),
		w.run("installation of the second site", func(ctx context.Context) (int, error) {
			return second.deploy(ctx, "install", "--binary", w.second, "--without-proof", withoutProof, "--yes")
		}),
		w.run("start of the second site", func(ctx context.Context) (int, error) {
			return second.deploy(ctx, "start", "--yes")
		}),
		at("first", firstSite),
		w.run("mirror add", func(ctx context.Context) (int, error) {
			return w.admin(ctx, "n1", "mirror", "add", traffic.OrdersStream, secondSite, "--to-server", w.url("n4"),
				"--to-nkey-file", second.secret("admin.nk"), "--to-ca", second.secret("client-trust.crt"))
		}),
		engine.MoreOps(100),
	}
}

// siteLost lets the second site take over, while no client uses the first one.
func (w *workstation) siteLost(p *engine.Plan, second *workstation) []engine.Step {
	catchUp := []engine.Step{
		w.run("mirror list until nothing is missing", func(ctx context.Context) (exit int, err error) {
			err = w.r.Until(ctx, mirrorLimit, "mirror that has caught up", func(ctx context.Context) bool {
				exit, err = w.admin(ctx, "n1", "mirror", "list")
				f := strings.Fields(lastLine(w.output)) // ORDERS at east 0 connected
				return err != nil || exit != 0 || len(f) == 5 && f[3] == "0" && f[4] == wording.MirrorConnected
			})
			return exit, err
		}),
		w.run("export of access", func(ctx context.Context) (int, error) {
			exit, err := w.admin(ctx, "n1", "export")
			if err == nil && exit == 0 {
				err = os.WriteFile(w.path("access.yaml"), []byte(w.output), 0o600)
			}
			return exit, err
		}),
		engine.Do("count the messages of the first site", w.countMessages),
		at("second", engine.SecondSite()),
	}
	return slices.Concat(catchUp, w.promote(p, second), []engine.Step{
		w.run("apply of access at the second site", func(ctx context.Context) (int, error) {
			return second.admin(ctx, "n4", "apply", "-f", w.path("access.yaml"))
		}),
		w.sameMessages("second site", "n4", second),
		w.run("stop of the second site", func(ctx context.Context) (int, error) {
			return second.deploy(ctx, "stop", "--yes")
		}),
		at("first", p.Nodes()),
	})
}

// promote promotes the mirror. The first site still runs, so that takes --force.
func (w *workstation) promote(p *engine.Plan, second *workstation) []engine.Step {
	command := func(more ...string) func(context.Context) (int, error) {
		return func(ctx context.Context) (int, error) {
			return second.admin(ctx, "n4", append([]string{"mirror", "promote", traffic.OrdersStream}, more...)...)
		}
	}
	if p.Revision < safeDefaultsRevision {
		return []engine.Step{w.run("mirror promote", command())}
	}
	return []engine.Step{
		w.refuse("mirror promote while the first site runs", command()), w.run("mirror promote", command("--force")),
	}
}

// removeMirror does what the manual's "nats consumer rm" does at the first site.
func (w *workstation) removeMirror(ctx context.Context) (exit int, err error) {
	return 0, w.r.Env.With(ctx, "operator", func(c *workload.Client) error {
		return c.JS.DeleteConsumer(ctx, traffic.OrdersStream, secondSite)
	})
}
