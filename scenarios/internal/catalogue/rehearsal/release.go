package rehearsal

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/catalogue/waitfor"
	"github.com/unibus/unibus/scenarios/traffic"
	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/observe"
	"github.com/unibus/unibus/sut/cluster/program"
)

// This file rehearses the upgrade of hosts that the last release has installed. The scenario rolling-upgrade replaces
// only the binary, and deploy-rehearsal upgrades between two builds of the current source. Neither meets what the last
// release leaves behind: its list of nodes, certificates, units and settings, and the nats-server that its scripts
// embed by default.

const (
	lastRelease  = "last-release" // the revision, as package program names it
	singleStream = "SINGLE"       // has one replica
	objectStore  = "files"

	// opsPerStage is how many operations the clients complete with each combination of builds.
	opsPerStage = 300

	answerLimit = time.Minute // for a node to report its status
)

// Upgrade installs three hosts with the scripts and the daemon of the last release, and upgrades them under load with
// the current scripts. One node goes first and is rolled back, as a cautious administrator would do it.
func Upgrade() engine.Scenario {
	return engine.Scenario{
		Name: "deploy-upgrade", Family: "deploy-rehearsal", Only: cluster.Membershipd, Nightly: true,
		Mode:    engine.Mode{SystemdHosts: true},
		Seconds: 300,
		Doc: "hosts that the last release's deploy kit installed are upgraded under load with the current kit: users, " +
			"messages, consumers, keys and objects survive, and writes continue",
		Needs: []cluster.Capability{cluster.CapLifecycle, cluster.CapStorage},
		Steps: func(p *engine.Plan) []engine.Step {
			u := &releaseUpgrade{workstation: &workstation{}}
			return slices.Concat(u.installRelease(), u.users(), u.storeAccess(), storeData(p), u.tryOneNode(),
				u.upgradeAll())
		},
		Claims: upgradeClaims,
	}
}

// releaseUpgrade is a workstation that starts with the last release, and then switches to the current source.
type releaseUpgrade struct {
	*workstation

	old    cluster.Build // the last release's daemon
	access string        // the output of 'membershipd export' before the upgrade
}

func (u *releaseUpgrade) installRelease() []engine.Step {
	return []engine.Step{
		u.run("build of the last release", u.buildRelease),
		u.run("certificates", func(ctx context.Context) (int, error) {
			if err := u.writeNodes(3); err != nil {
				return 0, err
			}
			return u.certsAndTrust(ctx)
		}),
		u.run("first administrator in the seed file", u.firstAdmin),
		u.run("installation of the last release", func(ctx context.Context) (int, error) {
			return u.deploy(ctx, "install", "--binary", u.old.Path, "--without-proof", withoutProof, "--yes")
		}),
		u.run("start of all nodes", func(ctx context.Context) (int, error) {
			for _, id := range cluster.IDs(u.r.Cluster) {
				u.r.RecordStart(id)
			}
			return u.deploy(ctx, "start", "--yes")
		}),
		engine.ConvergeFromNow("first start"), u.checkBuilds(),
	}
}

// buildRelease checks out the last release, builds its daemon with that release's default nats-server, and makes the
// workstation use its scripts and its command.
func (u *releaseUpgrade) buildRelease(ctx context.Context) (int, error) {
	tree, binary := u.path("release"), u.path("release", "bin", "membershipd")
	if err := os.MkdirAll(tree, 0o700); err != nil {
		return 0, fmt.Errorf("create a folder for the last release: %w", err)
	}
	if err := program.Checkout(ctx, lastRelease, tree, program.Options{Source: u.tree}); err != nil {
		return 0, err
	}
	cmd := exec.CommandContext(ctx, "make", "daemon", "DAEMON="+binary)
	// MAKEFLAGS and GOFLAGS carry the choice of nats-server for the current source.
	cmd.Dir, cmd.Env = tree, append(os.Environ(), "GOOS=linux", "MAKEFLAGS=", "GOFLAGS=")
	if out, err := cmd.CombinedOutput(); err != nil {
		return 0, fmt.Errorf("build the last release: %w: %s", err, out)
	}
	var err error
	if u.old, err = program.File(ctx, cluster.Membershipd, binary); err != nil {
		return 0, err
	}
	u.scripts, u.release = scriptsIn(tree), binary
	return u.command(ctx, binary, "version")
}

// storeAccess adds a role, a disabled user and a room, and remembers all access rules.
func (u *releaseUpgrade) storeAccess() []engine.Step {
	admin := func(what string, args ...string) engine.Step {
		return u.run(what, func(ctx context.Context) (int, error) { return u.admin(ctx, "n1", args...) })
	}
	return []engine.Step{
		admin("role put", "role", "put", "trader", "--publish", "orders.*", "--subscribe", "prices.>"),
		admin("room create", "room", "create", "desk", "--owner", "alice", "--subject", "desk.>"),
		u.run("user add of a leaver", func(ctx context.Context) (int, error) { return u.addMember(ctx, "leaver") }),
		admin("user disable", "user", "disable", "leaver"),
		u.run("export before the upgrade", func(ctx context.Context) (int, error) {
			exit, err := u.admin(ctx, "n1", "export")
			u.access = u.output
			return exit, err
		}),
	}
}

func storeData(p *engine.Plan) []engine.Step {
	single := &workload.Streams{Label: "single", Target: singleStream, Subjects: []string{"single.>"}, Replicas: 1,
		Rate: traffic.PublishRate}
	return []engine.Step{
		engine.StartLoad(append(traffic.Standard(p), single, &workload.Files{Target: objectStore})...),
		engine.MoreOps(3 * opsPerStage), engine.Mark("upgrade"),
	}
}

// tryOneNode switches the workstation to the current source, upgrades n1, and rolls n1 back.
func (u *releaseUpgrade) tryOneNode() []engine.Step {
	return []engine.Step{
		u.run("upgrade of n1", func(ctx context.Context) (int, error) {
			u.scripts, u.release = scriptsIn(u.tree), ""
			return u.upgradeTo(ctx, u.first(), "n1")
		}),
		engine.ConvergeFromNow("with one new node"), u.checkBuilds("n1"), engine.MoreOps(opsPerStage),
		u.run("rollback of n1", func(ctx context.Context) (int, error) {
			return u.upgradeTo(ctx, u.old.Path, "--nats", u.old.Embeds, "n1")
		}),
		engine.ConvergeFromNow("after the rollback"), u.checkBuilds(), engine.MoreOps(opsPerStage),
	}
}

func (u *releaseUpgrade) upgradeAll() []engine.Step {
	return []engine.Step{
		u.run("rolling upgrade", func(ctx context.Context) (int, error) { return u.upgradeTo(ctx, u.first()) }),
		engine.ConvergeFromNow("after the rolling upgrade"), u.checkBuilds("n1", "n2", "n3"),
		engine.MoreOps(opsPerStage), waitfor.Evidence("upgraded"), engine.Mark("upgraded"),
		u.script("nightly backup", "n1",
			"systemctl start membershipd-backup.service && ls /var/lib/unibus/backups/unibus-*.tar"),
		engine.StopLoad(), engine.Converge("at the end"), u.onEachHost("access", u.checkAccess),
		u.run("status at the end", func(ctx context.Context) (int, error) { return u.admin(ctx, "n1", "status") }),
	}
}

func (u *releaseUpgrade) upgradeTo(ctx context.Context, binary string, more ...string) (int, error) {
	return u.deploy(ctx, "upgrade", append([]string{"--binary", binary, "--without-proof", withoutProof, "--yes"},
		more...)...)
}

// checkBuilds expects the build under test on the upgraded hosts, and the last release on the others.
func (u *releaseUpgrade) checkBuilds(upgraded ...cluster.NodeID) engine.Step {
	return u.onEachHost("build", func(ctx context.Context, r *engine.Run, id cluster.NodeID) error {
		wanted := u.old.Digest
		if slices.Contains(upgraded, id) {
			wanted = r.Build.Digest
		}
		var status struct {
			Digest string `json:"digest"`
		}
		err := r.Until(ctx, answerLimit, "status of "+string(id), func(ctx context.Context) bool {
			return observe.GetJSON(ctx, r.Node(id).Endpoints().Status, &status) == nil
		})
		measure(r, "build", id, status.Digest, wanted)
		return err
	})
}

// checkAccess compares a node's access rules with those of the last release, and logs in there.
func (u *releaseUpgrade) checkAccess(ctx context.Context, r *engine.Run, id cluster.NodeID) error {
	if _, err := u.admin(ctx, id, "export"); err != nil {
		return err
	}
	measure(r, "access", id, u.output, u.access)
	_, _, aliceErr := u.login(ctx, u.path("alice.nk"), u.secret("client-trust.crt"), id)
	_, _, leaverErr := u.login(ctx, u.path("leaver.nk"), u.secret("client-trust.crt"), id)
	// Any other error, such as a timeout, would not show that the user is still disabled.
	refused := leaverErr != nil && strings.Contains(strings.ToLower(leaverErr.Error()), "authorization violation")
	measure(r, "access", id, fmt.Sprintf("alice %t; leaver refused %t", aliceErr == nil, refused),
		"alice true; leaver refused true")
	return nil
}

func upgradeClaims(r *engine.Run) []reports.Claim {
	single := traffic.Intact(singleStream, 100)
	single.ID = "single-replica-intact"
	cs := []reports.Claim{
		runbookWorks(r),
		asWanted("upgraded", "Each node reports the expected build after the installation, the upgrade of one node, its "+
			"rollback, and the upgrade of all nodes.", "build", 12),
		asWanted("access-kept", "After the upgrade, every node has the same users, roles and rooms, admits an enabled "+
			"user, and refuses a disabled user.", "access", 6),
		single,
		engine.Claim("objects-intact", "A deleted object never reappears, and every other object is read back intact.",
			check.KeyRemoval{Target: objectStore, MinEach: 3}),
		gap("upgrade-write-gap", "during the upgrade and the rollback", "upgrade", "upgraded", upgradeGap),
		traffic.NoFalseReady(),
	}
	return append(cs, traffic.StandardClaims(r, traffic.Minimum{Acked: 300, KVOps: 200},
		check.Preconditions{MinOps: 500, Marks: []string{"upgrade", "upgraded"}})...)
}
