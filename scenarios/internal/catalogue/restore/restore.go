// Package restore has the scenario that deletes users, backs up and restores.
package restore

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/catalogue/operator"
	"github.com/unibus/unibus/scenarios/internal/catalogue/waitfor"
	"github.com/unibus/unibus/scenarios/traffic"
	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/sut/cluster"
)

const (
	stream = "ARCHIVE" // that is restored
	// archiveReplicas is how nodes name its replicas.
	archiveReplicas = "BUS/" + stream

	archived     = 600      // messages in it
	payloadBytes = 32 << 10 // so that the stream is far larger than the data in flight during a transfer
	archiveRate  = 40       // a second and publisher
	downFor      = 3 * time.Second
	maxGap       = 1 // seconds without an acknowledged publish while a backup is made

	backupExit      = "undisturbed backup"
	faultyExit      = "backup while a node is killed"
	restoreExit     = "restore while a node is killed"
	secondRestore   = "restore of the second backup"
	secondInventory = "streams in the second backup"
	roomOwner       = "owner of the room"

	// duringTransfer is the figure of faultyExit and restoreExit that says whether the kill interrupted the transfer.
	duringTransfer = "killed_during_transfer"
	// incompleteStreams is the figure of secondInventory that counts the streams that are missing or end too early.
	incompleteStreams = "incomplete_streams"

	earlyLogin   = "early login"
	deletedLogin = "login of a deleted user"
	formerLogin  = "login with the former key"
	newLogin     = "login with the new key"
)

// transferRevision is the revision of the scenario that began to time the kills and to restore the second backup. The
// claims of an older run are derived again when it is checked, and must not require either.
const transferRevision = 1

// archive is the publishers of the stream that is restored, and the folder of the backups.
type archive struct {
	workload.Streams
	dir      string
	original contents // of the stream before the first backup; nothing is published to it afterwards
}

// Setup implements workload.Workload.
func (a *archive) Setup(ctx context.Context, e *workload.Env) (err error) {
	if a.dir, err = os.MkdirTemp("", "unibus-restore-"); err != nil {
		return fmt.Errorf("create a folder for backups: %w", err)
	}
	return a.Streams.Setup(ctx, e)
}

// Close implements workload.Workload.
func (a *archive) Close() {
	a.Streams.Close()
	_ = os.RemoveAll(a.dir) // it is empty, or in the folder for temporary files
}

func (a *archive) file(name string) string { return filepath.Join(a.dir, name) }

// Scenario backs a cluster up under load. Then it kills a node during each of a second backup, the deletion of users,
// and the restore of the first backup. It also restores the second backup, to check its contents.
func Scenario() engine.Scenario {
	return engine.Scenario{
		Name: "backup-restore", Family: "backup-restore", Only: cluster.Membershipd, Nightly: true, Seconds: 120,
		Revision: transferRevision,
		Doc: "the cluster is backed up, users are deleted and the backup is restored, with a node killed during each step: " +
			"writes continue, the restored stream is complete, and no deleted user reappears",
		Needs: []cluster.Capability{cluster.CapLifecycle, cluster.CapStorage, cluster.CapCommands},
		Steps: func(p *engine.Plan) []engine.Step {
			a := &archive{Streams: workload.Streams{Target: stream, Subjects: []string{"archive.>"}, Label: "archive",
				Rate: archiveRate, PayloadBytes: payloadBytes, Incompressible: true}}
			u := &users{}
			return append([]engine.Step{
				engine.StartAll(), engine.Converge("first start"), engine.StartLoad(a), engine.MoreWrites(stream, archived),
				engine.PauseLoad(), engine.StartLoad(traffic.Orders(), traffic.KV()), engine.MoreOps(traffic.OpsBefore),
				engine.Do("add users and a room", u.add), engine.Do("read "+stream, a.readOriginal),
				engine.Mark("backup"), command(backupExit, "backup", func() []string {
					return []string{"backup", a.file("first.tar"), "--all-streams"}
				}), waitfor.Evidence("backup-end"), engine.Mark("backup-end"),
			}, append(a.faults(p, u), engine.ReadBack(), engine.StopLoad(), engine.Converge("at the end"))...)
		},
		Claims: claims,
	}
}

// faults returns the steps that kill a node during a backup, during the deletion of users, and during a restore.
func (a *archive) faults(p *engine.Plan, u *users) []engine.Step {
	backup := &transfer{archive: a, direction: download, command: operator.Command{Name: "backup-2"}}
	restore := &transfer{archive: a, direction: upload, command: operator.Command{Name: "restore"}}
	steps := slices.Concat(
		[]engine.Step{engine.Do("begin another backup", func(ctx context.Context, r *engine.Run) error {
			return backup.start(ctx, r, "backup", a.file("second.tar"), "--all-streams")
		})},
		kill("kill-1", backup.peer(), backup.resume()),
		[]engine.Step{engine.Do("look at the backup", func(ctx context.Context, r *engine.Run) error {
			exit, err := backup.wait(ctx)
			_, missing := os.Stat(a.file("second.tar"))
			r.Measure(faultyExit, backup.command.Output(),
				map[string]any{"exit": exit, "file": missing == nil, duringTransfer: backup.interrupted})
			return err
		})})
	if p.Revision >= transferRevision {
		steps = append(steps, engine.Do("verify both backups", a.compareBackups),
			engine.Do("restore the second backup", a.restoreSecond),
			engine.Converge("after the restore of the second backup"))
	}
	// The first backup is restored last, so that the final read-back and the comparison of the replicas check the
	// result of the interrupted restore.
	return slices.Concat(steps,
		kill("kill-2", faults.Random(1), engine.Do("delete users, and use a name again", u.remove)),
		[]engine.Step{engine.Do("begin to restore the first backup", func(ctx context.Context, r *engine.Run) error {
			return restore.start(ctx, r, "restore", a.file("first.tar"), "--stream", stream, "--replace", stream,
				"--access")
		})},
		kill("kill-3", restore.peer(), restore.resume()),
		[]engine.Step{engine.Do("wait for the restore", func(ctx context.Context, r *engine.Run) error {
			exit, err := restore.wait(ctx)
			r.Measure(restoreExit, restore.command.Output(),
				map[string]any{"exit": exit, duringTransfer: restore.interrupted})
			return err
		}), engine.Do("log in with all keys", u.logIn)})
}

// kill returns the steps that kill a node, run whileDown, and start the node again.
func kill(name string, victim faults.Selector, whileDown engine.Step) []engine.Step {
	return []engine.Step{
		engine.Inject(name, faults.Kill(), victim), whileDown, engine.Hold("one node down", downFor),
		engine.Heal(name), engine.Converge("after " + name), engine.MoreOps(traffic.OpsBetween),
	}
}

// command runs a command of membershipd, and measures its exit code.
func command(measurement, name string, args func() []string) engine.Step {
	return engine.Do("membershipd "+name, func(ctx context.Context, r *engine.Run) error {
		c := &operator.Command{Name: name}
		exit, err := c.Run(ctx, r, args()...)
		r.Measure(measurement, c.Output(), map[string]any{"exit": exit})
		return err
	})
}
