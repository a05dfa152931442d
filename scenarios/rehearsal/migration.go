package rehearsal

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/sut/cluster"
)

const (
	oldUnit = "membershipd-cluster.service"

	// toOldLayout turns a new installation into one of release 5da7d72. It takes the old unit's text.
	toOldLayout = `set -e
systemctl disable --quiet --now membershipd.service membershipd-backup.timer
rm /etc/systemd/system/membershipd* /usr/local/bin/membershipd
sed s,/etc/unibus/,/opt/unibus/, /etc/unibus/membershipd.env >/opt/unibus/cluster.env
mv /etc/unibus/secrets /opt/unibus/
rm -r /etc/unibus
cat >/etc/systemd/system/` + oldUnit + ` <<'UNIT'
%sUNIT
systemctl daemon-reload
systemctl enable --quiet ` + oldUnit

	// showLayout prints the units that run, those that start at a boot, and the settings and keys.
	showLayout = `for u in membershipd.service ` + oldUnit + `; do
	if systemctl is-active --quiet $u; then echo runs $u; fi
	if test -L /etc/systemd/system/multi-user.target.wants/$u; then echo boots $u; fi
done
for f in /etc/unibus/membershipd.env /etc/unibus/secrets /opt/unibus/cluster.env /opt/unibus/secrets; do
	if test -e $f; then echo $f; fi
done`
	layoutBefore = "runs " + oldUnit + " boots " + oldUnit + " /opt/unibus/cluster.env /opt/unibus/secrets"
	layoutToday  = "runs membershipd.service boots membershipd.service /etc/unibus/membershipd.env /etc/unibus/secrets"
)

// oldHosts returns the hosts that begin with the old unit. n2 has today's, so the cluster is mixed.
func oldHosts() []cluster.NodeID { return []cluster.NodeID{"n1", "n3"} }

// oldLayout gives hosts the unit and paths of release 5da7d72. They keep the first build.
func (w *workstation) oldLayout() []engine.Step {
	return []engine.Step{engine.Do("give two hosts the unit of release 5da7d72",
		func(ctx context.Context, _ *engine.Run) error {
			unit, err := os.ReadFile(filepath.Join(w.scripts, "testdata", "5da7d72", oldUnit))
			if err != nil {
				return fmt.Errorf("read the old unit: %w", err)
			}
			for _, id := range oldHosts() {
				if _, err := w.hosts.Run(ctx, id, fmt.Sprintf(toOldLayout, unit)); err != nil {
					return fmt.Errorf("install the old unit on %s: %w", id, err)
				}
			}
			return nil
		})}
}

// beforeMigration uses actions that must leave the old unit in place.
func (w *workstation) beforeMigration() []engine.Step {
	return []engine.Step{
		w.run("certificates for the old unit", func(ctx context.Context) (int, error) {
			return w.deploy(ctx, "certs", "--yes", "n1")
		}),
		w.run("restart of the old unit", func(ctx context.Context) (int, error) {
			return w.deploy(ctx, "restart", "--yes", "n3")
		}),
		engine.ConvergeFromNow("after the restart of the old unit"), w.layout("before the upgrade", oldHosts()),
	}
}

func (w *workstation) migrated() []engine.Step {
	return []engine.Step{w.layout("after the upgrade", nil)}
}

// layout wants the old layout on the hosts named, and today's on the others.
func (w *workstation) layout(when string, old []cluster.NodeID) engine.Step {
	return w.onEachHost("layout "+when, func(ctx context.Context, r *engine.Run, id cluster.NodeID) error {
		wanted := layoutToday
		if slices.Contains(old, id) {
			wanted = layoutBefore
		}
		out, err := w.hosts.Run(ctx, id, showLayout)
		measure(r, "layout", id, strings.Join(strings.Fields(out), " "), wanted)
		return err
	})
}
