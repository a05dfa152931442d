// Package restore has the scenario that deletes users, backs up and restores.
package restore

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/catalogue/waitfor"
	"github.com/unibus/unibus/scenarios/operator"
	"github.com/unibus/unibus/scenarios/traffic"
	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/sut/cluster"
)

const (
	stream = "ARCHIVE" // that is restored
	// archiveReplicas is how nodes name its replicas.
	archiveReplicas = "BUS/" + stream

	archived     = 600      // messages in it
	payloadBytes = 32 << 10 // so that a restore takes long enough for a fault
	archiveRate  = 40       // a second and publisher
	goneLimit    = time.Minute
	downFor      = 3 * time.Second
	maxGap       = 1 // seconds without an acknowledged publish while a backup is made

	backupExit  = "undisturbed backup"
	faultyExit  = "backup while a node is killed"
	restoreExit = "restore while a node is killed"
	roomOwner   = "owner of the room"

	earlyLogin   = "early login"
	deletedLogin = "login of a deleted user"
	formerLogin  = "login with the former key"
	newLogin     = "login with the new key"
)

// Names of users. The name of "again" is given to another key after its user was deleted.
const (
	gone   = "gone"
	again  = "again"
	keeper = "keeper"
	room   = "desk"
)

// archive is the publishers of the stream that is restored, and the folder of the backups.
type archive struct {
	workload.Streams
	dir string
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

// Scenario backs a cluster up under load. Then it deletes users while a node is down, and restores
// the backup. A node is killed during each of these.
func Scenario() engine.Scenario {
	return engine.Scenario{
		Name: "backup-restore", Family: "backup-restore", Only: cluster.Membershipd, Nightly: true, Seconds: 90,
		Doc: "the cluster is backed up, users are deleted and the backup is restored, with a node killed during each step: " +
			"writes continue, the restored stream is complete, and no deleted user reappears",
		Needs: []cluster.Capability{cluster.CapLifecycle, cluster.CapCommands},
		Steps: func(*engine.Plan) []engine.Step {
			a := &archive{Streams: workload.Streams{Target: stream, Subjects: []string{"archive.>"}, Label: "archive",
				Rate: archiveRate, PayloadBytes: payloadBytes}}
			u := &users{}
			return append([]engine.Step{
				engine.StartAll(), engine.Converge("first start"), engine.StartLoad(a), engine.MoreWrites(stream, archived),
				engine.PauseLoad(), engine.StartLoad(traffic.Orders(), traffic.KV()), engine.MoreOps(traffic.OpsBefore),
				engine.Do("add users and a room", u.add),
				engine.Mark("backup"), command(backupExit, "backup", func() []string {
					return []string{"backup", a.file("first.tar"), "--all-streams"}
				}), waitfor.Evidence("backup-end"), engine.Mark("backup-end"),
			}, append(a.faults(u), engine.ReadBack(), engine.StopLoad(), engine.Converge("at the end"))...)
		},
		Claims: claims,
	}
}

func (a *archive) faults(u *users) []engine.Step {
	second, restore := &operator.Command{Name: "backup-2"}, &operator.Command{Name: "restore"}
	kill := func(name string, on faults.Selector, meanwhile ...engine.Step) []engine.Step {
		steps := append([]engine.Step{engine.Inject(name, faults.Kill(), on), engine.Hold("one node down", downFor)},
			meanwhile...)
		return append(steps, engine.Heal(name), engine.Converge("after "+name), engine.MoreOps(traffic.OpsBetween))
	}
	steps := []engine.Step{engine.Do("begin another backup", func(ctx context.Context, r *engine.Run) error {
		return second.Start(ctx, r, "backup", a.file("second.tar"), "--all-streams")
	})}
	steps = append(steps, kill("kill-1", faults.Leader(archiveReplicas))...)
	steps = append(steps, engine.Do("look at the backup", func(ctx context.Context, r *engine.Run) error {
		exit, err := second.Wait(ctx)
		_, missing := os.Stat(a.file("second.tar"))
		r.Measure(faultyExit, second.Output(), map[string]any{"exit": exit, "file": missing == nil})
		return err
	}))
	steps = append(steps, kill("kill-2", faults.Random(1), engine.Do("delete users, and use a name again", u.remove))...)
	steps = append(steps, engine.Do("begin to restore the first backup", func(ctx context.Context, r *engine.Run) error {
		if err := restore.Start(ctx, r, "restore", a.file("first.tar"), "--stream", stream, "--replace", stream,
			"--access"); err != nil {
			return err
		}
		return r.Env.With(ctx, "restore", func(c *workload.Client) error {
			return r.Until(ctx, goneLimit, "deletion of "+stream, func(ctx context.Context) bool {
				_, err := c.JS.Stream(ctx, stream)
				return err != nil
			})
		})
	}))
	steps = append(steps, kill("kill-3", faults.Random(1))...)
	return append(steps, engine.Do("wait for the restore", func(ctx context.Context, r *engine.Run) error {
		exit, err := restore.Wait(ctx)
		r.Measure(restoreExit, restore.Output(), map[string]any{"exit": exit})
		return err
	}), engine.Do("log in with all keys", u.logIn))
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

// users are deleted between the backup and its restore.
type users struct{ gone, before, after, keeper workload.Identity }

func (u *users) add(ctx context.Context, r *engine.Run) error {
	for _, k := range []*workload.Identity{&u.gone, &u.before, &u.after, &u.keeper} {
		var err error
		if *k, err = workload.NewIdentity(); err != nil {
			return err
		}
	}
	return engine.ClusterFailed(errors.Join(
		addUser(ctx, r, gone, u.gone), addUser(ctx, r, again, u.before), addUser(ctx, r, keeper, u.keeper),
		r.Env.Control(ctx, "rooms.create", map[string]any{"name": room, "owner": gone, "subjects": []string{"desk.>"}},
			&struct{}{}),
		operator.LogIn(ctx, r, earlyLogin, u.gone, true)))
}

func addUser(ctx context.Context, r *engine.Run, name string, key workload.Identity) error {
	return r.Env.Control(ctx, "users.add", map[string]string{"name": name, "nkey": key.Public(), "role": "member"},
		&struct{}{})
}

// remove gives the room to another owner first: who owns a room cannot be deleted.
func (u *users) remove(ctx context.Context, r *engine.Run) error {
	return engine.ClusterFailed(errors.Join(
		r.Env.Control(ctx, "rooms.update", map[string]any{"name": room, "owner": keeper}, &struct{}{}),
		r.Env.Control(ctx, "users.delete", map[string]string{"name": gone}, &struct{}{}),
		r.Env.Control(ctx, "users.delete", map[string]string{"name": again}, &struct{}{}),
		addUser(ctx, r, again, u.after)))
}

func (u *users) logIn(ctx context.Context, r *engine.Run) error {
	var now struct {
		Owner string `json:"owner"`
	}
	if err := r.Env.Control(ctx, "rooms.show", map[string]string{"name": room}, &now); err != nil {
		return engine.ClusterFailed(err)
	}
	r.Measure(roomOwner, "", map[string]any{"is": now.Owner, "wanted": keeper})
	return errors.Join(operator.LogIn(ctx, r, deletedLogin, u.gone, false),
		operator.LogIn(ctx, r, formerLogin, u.before, false), operator.LogIn(ctx, r, newLogin, u.after, true))
}

func claims(r *engine.Run) []reports.Claim {
	measured := func(name string, bounds ...check.Bound) check.Measured {
		return check.Measured{Names: []string{name}, Min: 1, Bounds: bounds}
	}
	return []reports.Claim{
		traffic.StreamIntact(300), traffic.KVLinearizable(r, 200), traffic.KVDurable(), engine.Converged(r),
		engine.ReplicasAgree(traffic.OrdersReplicas, traffic.BucketReplicas, archiveReplicas), engine.FaultsInForce(r),
		engine.EnoughTraffic(check.Preconditions{MinOps: 500, MinBefore: 100, MinDuring: 20, MinAfter: 20,
			Marks: []string{"backup", "backup-end"}, Drained: []string{traffic.OrdersStream, traffic.OrdersBucket, stream}}),
		engine.Claim("backup", "A backup of the running cluster succeeds.", measured(backupExit, check.Exactly("exit", 0))),
		engine.Claim("write-gap", fmt.Sprintf("During the backup, the longest time without an acknowledged publish is "+
			"below %d s.",
			maxGap), check.Availability{Window: engine.Window("backup", "backup-end"),
			Kinds: []string{string(history.Publish)}, Targets: []string{traffic.OrdersStream}, MaxGapSeconds: maxGap,
			MinOK: 20}),
		engine.Claim("backup-during-kill", "A backup succeeds even if a stream leader is killed while it runs.",
			measured(faultyExit, check.Exactly("exit", 0), check.Exactly("file", 1))),
		engine.Claim("restored", "A restore succeeds even if a node is killed while it runs.",
			measured(restoreExit, check.Exactly("exit", 0))),
		engine.Claim("archive-intact", "The restored stream holds every message exactly once, and each publisher's "+
			"messages are in order.",
			check.StreamAccounting{Target: stream, MinAcked: archived}),
		engine.Claim("deleted-users-gone", "A deleted user cannot log in again, either on the node that was down during "+
			"the deletion or after the restore.", operator.Accepted(deletedLogin, 0)),
		engine.NegativeControl("users-exist", "The user cannot log in. (Must fail: the user has not been deleted yet.)",
			check.CodeOutOfBounds, operator.Accepted(earlyLogin, 0)),
		engine.Claim("name-used-again", "A user who was deleted and added again with a new key can log in with that key "+
			"after the restore.",
			operator.Accepted(newLogin, 1)),
		engine.Claim("old-key-refused", "A user who was deleted and added again with a new key cannot log in with the old "+
			"key.", operator.Accepted(formerLogin, 0)),
		engine.Claim("room-kept", "A room that changed owner after the backup keeps its new owner after the restore.",
			check.Measured{Names: []string{roomOwner}, Min: 1, Same: [][2]string{{"is", "wanted"}}}),
	}
}
