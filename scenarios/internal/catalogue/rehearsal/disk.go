package rehearsal

import (
	"context"
	"strings"

	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/catalogue/waitfor"
	"github.com/unibus/unibus/sut/cluster"
)

// A rehearsal follows the operator's guide step by step, on hosts that are containers, to show that its procedures
// work. This file rehearses replacing a dead disk and rebuilding a node. A workstation is the operator's machine: its
// methods return scenario steps, and take the step's name for the report first.

// docs/troubleshoot.md shows these commands. TestGuideShowsRehearsedCommands checks that the page matches them.
const (
	unmountDisk = "umount /var/lib/unibus"
	mountDisk   = `systemctl daemon-reload
mount /var/lib/unibus
chown unibus:unibus /var/lib/unibus
chmod 700 /var/lib/unibus`
	setStoreAside = `cd /var/lib/unibus
mkdir data.old
find data/ -mindepth 1 -maxdepth 1 ! -name lost+found -exec mv -t data.old {} +`
)

// A container has no block device to format, so these scripts stand in for the hardware. The host's volume plays both
// the dead disk and the new one.
const (
	// breakDisk kills the daemon and destroys everything on the volume, including the node's key. It keeps the volume
	// reachable at /mnt/disk for formatDisk.
	breakDisk = `systemctl kill --signal=KILL membershipd
systemctl stop membershipd
find /var/lib/unibus -mindepth 1 -delete
mkdir /mnt/disk
mount --bind /var/lib/unibus /mnt/disk`
	// formatDisk leaves the volume as mkfs.ext4 leaves a disk, owned by root and with only lost+found, and lists it in
	// /etc/fstab.
	formatDisk = `chown root:root /mnt/disk
chmod 755 /mnt/disk
mkdir -m 700 /mnt/disk/lost+found
echo '/mnt/disk /var/lib/unibus none bind 0 0' >>/etc/fstab`
)

// diskRevision is the revision of the scenario that introduced the steps in this file. The claims of an older run are
// derived again when it is checked, and must not include these steps.
const diskRevision = 1

// diskRepairs returns the steps that replace a dead disk and then rebuild a node.
func (w *workstation) diskRepairs(p *engine.Plan) []engine.Step {
	if p.Revision < diskRevision {
		return nil
	}
	return append(w.replaceDeadDisk(), w.rebuildNode()...)
}

// replaceDeadDisk returns the steps of the section "Replace a dead disk". Clients keep writing meanwhile.
func (w *workstation) replaceDeadDisk() []engine.Step {
	const id = "n2"
	return []engine.Step{
		engine.Mark("disk"), // begins the time window that the claims about clients cover
		w.strictScript("failure of the disk", id, breakDisk),
		// The status command must fail now.
		w.refuse("status with a dead disk", func(ctx context.Context) (int, error) { return w.deploy(ctx, "status") }),
		w.deployOne("stop of the node with the dead disk", "stop", id),
		w.strictScript("unmount of the dead disk", id, unmountDisk),
		w.strictScript("file system on the new disk", id, formatDisk),
		w.strictScript("mount of the new disk", id, mountDisk),
		w.checkNewDisk("before the start", id, "lost+found"),
		w.deployOne("start on the empty disk", "start", id),
		engine.ConvergeFromNow("with the new disk"),
		w.checkNewDisk("after the start", id, "data internal.nk lost+found"), // the store and a new node key
		w.run("status with the new disk", func(ctx context.Context) (int, error) { return w.deploy(ctx, "status") }),
	}
}

// rebuildNode returns the steps of the section "Rebuild a node from the others". It follows replaceDeadDisk, and ends
// the time window that replaceDeadDisk begins.
func (w *workstation) rebuildNode() []engine.Step {
	const id = "n3"
	return []engine.Step{
		w.deployOne("stop of the node to rebuild", "stop", id),
		w.strictScript("move of its store to data.old", id, setStoreAside),
		w.deployOne("start of the rebuilt node", "start", id),
		// Close the window only when its claims have enough evidence.
		engine.ConvergeFromNow("with the rebuilt node"), waitfor.Evidence("disk-end"), engine.Mark("disk-end"),
	}
}

// strictScript is like script, but fails if any of the lines fails.
func (w *workstation) strictScript(what string, id cluster.NodeID, lines string) engine.Step {
	return w.script(what, id, "set -e\n"+lines)
}

// deployOne returns a step that runs an action of deploy-cluster.sh on one node.
func (w *workstation) deployOne(what, action string, id cluster.NodeID) engine.Step {
	return w.run(what, func(ctx context.Context) (int, error) { return w.deploy(ctx, action, "--yes", string(id)) })
}

// checkNewDisk returns a step that records the names on the new disk next to the wanted names, for a claim to compare.
// It lists /mnt/disk, so that files which the daemon wrote to an unmounted /var/lib/unibus do not count.
func (w *workstation) checkNewDisk(when string, id cluster.NodeID, wanted string) engine.Step {
	what := "new disk " + when
	return engine.Do(checked+what, func(ctx context.Context, r *engine.Run) error {
		out, err := w.hosts.Run(ctx, id, "LC_ALL=C ls /mnt/disk")
		if err != nil {
			return engine.ClusterFailed(err)
		}
		measure(r, what, id, strings.Join(strings.Fields(out), " "), wanted)
		return nil
	})
}
