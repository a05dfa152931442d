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

// Release 5da7d72 used a different systemd unit and kept its settings under /opt/unibus. The steps in this file
// give some hosts that old layout, and check that the deployment script preserves it until an upgrade migrates it.

const (
	oldUnit = "membershipd-cluster.service"

	// toOldLayout is a script that converts a new installation to the old layout. Its %s is the text of the old unit.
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

	// showLayout is a script that prints which units are running, which are enabled at boot, and which settings and
	// secrets exist. wantOldLayout and wantCurrentLayout are its expected outputs.
	showLayout = `for u in membershipd.service ` + oldUnit + `; do
	if systemctl is-active --quiet $u; then echo runs $u; fi
	if test -L /etc/systemd/system/multi-user.target.wants/$u; then echo boots $u; fi
done
for f in /etc/unibus/membershipd.env /etc/unibus/secrets /opt/unibus/cluster.env /opt/unibus/secrets; do
	if test -e $f; then echo $f; fi
done`
	wantOldLayout     = "runs " + oldUnit + " boots " + oldUnit + " /opt/unibus/cluster.env /opt/unibus/secrets"
	wantCurrentLayout = "runs membershipd.service boots membershipd.service /etc/unibus/membershipd.env " +
		"/etc/unibus/secrets"
)

// oldHosts returns the hosts that start with the old layout. n2 keeps the current layout, so the cluster is mixed.
func oldHosts() []cluster.NodeID { return []cluster.NodeID{"n1", "n3"} }

// installOldLayout returns a step that gives oldHosts the unit and paths of release 5da7d72. Their binary is not
// replaced.
func (w *workstation) installOldLayout() []engine.Step {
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

// beforeMigration returns steps that deploy certificates and restart a node, and check that neither migrates a
// host.
func (w *workstation) beforeMigration() []engine.Step {
	return []engine.Step{
		w.run("certificates for the old unit", func(ctx context.Context) (int, error) {
			return w.deploy(ctx, "certs", "--yes", "n1")
		}),
		w.run("restart of the old unit", func(ctx context.Context) (int, error) {
			return w.deploy(ctx, "restart", "--yes", "n3")
		}),
		engine.ConvergeFromNow("after the restart of the old unit"), w.checkLayout("before the upgrade", oldHosts()),
	}
}

// checkMigrated returns a step that checks that every host has the current layout.
func (w *workstation) checkMigrated() []engine.Step {
	return []engine.Step{w.checkLayout("after the upgrade", nil)}
}

// checkLayout returns a step that records each host's layout. It expects the old layout on the hosts in old, and the
// current layout on the others.
func (w *workstation) checkLayout(when string, old []cluster.NodeID) engine.Step {
	return w.onEachHost("layout "+when, func(ctx context.Context, r *engine.Run, id cluster.NodeID) error {
		wanted := wantCurrentLayout
		if slices.Contains(old, id) {
			wanted = wantOldLayout
		}
		out, err := w.hosts.Run(ctx, id, showLayout)
		measure(r, "layout", id, strings.Join(strings.Fields(out), " "), wanted)
		return err
	})
}
