// Package rehearsal follows the runbook of the deploy kit (sut/deploy/cluster) on three hosts, by
// calling its scripts.
//
//	a workstation (here) ──ssh──> n1, n2, n3: Debian, systemd, sshd, nothing else
package rehearsal

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/traffic"
	"github.com/unibus/unibus/sut/cluster"
)

const (
	maxExposure = 1.99 // of 'systemd-analyze security': below 2.0

	// Longest times without an acknowledged publish, in seconds.
	upgradeGap = 30
	certsGap   = 10
	deadGap    = 30 // from the loss of a host until its successor is configured

	strandedSeconds = 15

	// The names of steps and measurements begin with one of these. The first two are their verbs too.
	succeeds = "run: "    // a command that must succeed
	refuses  = "refuse: " // a command that must fail
	checked  = "check: "  // what was found on the hosts
)

// safeDefaultsRevision is the revision of the scenario from which "mirror promote" refuses a connected mirror, a
// restore refuses a mirrored stream, two nodes make nightly backups, and a restore of the nodes' files keeps the
// current users.
const safeDefaultsRevision = 2

// hosts is a cluster of hosts on which nothing is installed. Package docker/hosts implements it.
type hosts interface {
	cluster.Cluster
	cluster.Secured
	SSHConfig() string
	AdminDir() string
	Address(id cluster.NodeID) string
	Run(ctx context.Context, id cluster.NodeID, script string) (string, error)
	ReplaceHost(ctx context.Context, id cluster.NodeID) error
}

// Scenario is the rehearsal. Its steps are the tasks of the runbook.
func Scenario() engine.Scenario {
	return engine.Scenario{
		Name: "deploy-rehearsal", Family: "deploy-rehearsal", Only: cluster.Membershipd, Nightly: true,
		Seconds: 900, Revision: safeDefaultsRevision,
		Topology: engine.TwoSites(),
		Cluster:  engine.Cluster{Replicas: 1, SecondSite: true},
		Mode:     engine.Mode{SystemdHosts: true},
		Doc: "the deploy kit's commands work on hosts with systemd: installation, first start, users, scaling, " +
			"upgrade, certificates, a failed host, a failed disk, single sign-on, secret rotation, adding and removing a " +
			"node, a second site, backup and restore, and loss of quorum",
		Needs: []cluster.Capability{cluster.CapLifecycle, cluster.CapStorage},
		Steps: func(p *engine.Plan) []engine.Step {
			w, second := &workstation{}, &workstation{site: secondSite}
			return slices.Concat(w.install(), w.installOldLayout(), w.firstStart(), w.users(), w.scaleUp(p),
				w.beforeMigration(), w.upgrade(), w.checkMigrated(), w.certificates(),
				w.prepareSites(second), w.deadHost(), w.diskRepairs(p), w.signOn(), w.newSecrets(), w.fourthNode(),
				w.mirror(p.Nodes(), second),
				[]engine.Step{engine.StopLoad(), engine.Converge("without clients")}, w.siteLost(p, second),
				w.restoreStream(p), w.backup(p), w.quorumGone())
		},
		Claims: claims,
	}
}

// asWanted claims that each of at least min calls of [measure] about what has found the wanted value.
func asWanted(id, text, what string, min int) reports.Claim {
	return engine.Claim(id, text, check.Measured{Names: []string{checked + what}, Min: min,
		Same: [][2]string{{"is", "wanted"}}})
}

// gap claims that writes continue between the marks from and to.
func gap(id, text, from, to string, seconds float64) reports.Claim {
	claim := fmt.Sprintf("Writes continue %s: the longest time without an acknowledged publish is below %g s.", text,
		seconds)
	return engine.Claim(id, claim,
		check.Availability{Window: engine.Window(from, to), Kinds: []string{string(history.Publish)},
			Targets: []string{traffic.OrdersStream}, MaxGapSeconds: seconds, MinOK: 50})
}

func runbookWorks(r *engine.Run) reports.Claim {
	return commands(r, "runbook-works", "Every command of the runbook succeeds.", succeeds, check.Exactly("exit", 0))
}

// commands claims that all steps with the verb have run, and that their exit codes are within the bound.
func commands(r *engine.Run, id, text, verb string, exit check.Bound) reports.Claim {
	return engine.Claim(id, text, check.Measured{Names: []string{verb}, Min: countSteps(r, verb),
		Bounds: []check.Bound{exit}})
}

func claims(r *engine.Run) []reports.Claim {
	measured := func(id, text, what string, min int, bounds ...check.Bound) reports.Claim {
		return engine.Claim(id, text, check.Measured{Names: []string{checked + what}, Min: min, Bounds: bounds})
	}
	restored := "After a restore the cluster has the messages and users of the backup, and nothing newer."
	if r.Plan.Revision >= safeDefaultsRevision {
		restored = "After a restore the cluster has the messages of the backup, and a user who was deleted since stays " +
			"deleted. With --old-access it also has the users of the backup, and nothing newer."
	}
	cs := []reports.Claim{
		runbookWorks(r),
		commands(r, "refusals", "Commands reject a host list with placeholders, a build without a proof, an existing user "+
			"name with a different key, an installation on running hosts, and a restart while another node is "+
			"down.", refuses, check.AtLeast("exit", 1)),
		measured("dry-run", "A dry run of the installation leaves no file on any host.", "files after the dry run", 3,
			check.Exactly("files", 0)),
		engine.NegativeControl("installation-seen", "An installation leaves no file on any host. (Must fail: this "+
			"installation is not a dry run.)",
			check.CodeOutOfBounds,
			check.Measured{Names: []string{checked + "files after the installation"}, Min: 3,
				Bounds: []check.Bound{check.Exactly("files", 0)}}),
		measured("sandboxed", "'systemd-analyze security' gives the unit an exposure score below 2.0.", "exposure", 3,
			check.AtMost("exposure", maxExposure)),
		asWanted("deploys-logged", "Every host's deploy log records which build was installed, and the reason for "+
			"installing it without a proof.", "deploy log", 3),
		asWanted("posture", "Each node reports that it uses TLS, enforces permissions, syncs every write and has a quorum.",
			"posture", 6),
		asWanted("user-everywhere", "A user who was added through one node can log in on every node.", "login", 9),
		asWanted("upgraded", "Each node reports the new build after the upgrade, and the old build after the rollback.",
			"version", 6),
		asWanted("unit-migrated", "Hosts with the systemd unit of release 5da7d72 run that unit until the upgrade. "+
			"Afterwards they run only the current unit, and the old settings and keys are gone.", "layout", 6),
		asWanted("certificates", "Each node presents its new certificate, and clients that trust only the old CA reject "+
			"it.", "certificate", 6),
		asWanted("host-replaced", "The replacement host has a different address from the failed host.", "new host", 1),
		asWanted("stream-restored", "A stream that is restored into the running cluster has every message.",
			"restored stream", 1),
		asWanted("recovered", "After two hosts lose their disks, the third host recovers with every message and user.",
			"recovered", 1),
		asWanted("single-sign-on", "A person with a token from the identity provider can log in on every node if the token "+
			"matches a user, or a group with a role. Disabling the user ends that access.", "token", 12),
		asWanted("second-site", "At the second site, the promoted mirror replaces its stream and has all messages, and the "+
			"first site's users can log in.", "second site", 1),
		asWanted("backup-refused", "A backup that cannot reach a host does not stop any node.",
			"start after the refused backup", 3),
		asWanted("restored", restored, "restored", 6),
		gap("upgrade-write-gap", "during the rolling upgrade", "upgrade", "upgraded", upgradeGap),
		gap("certs-write-gap", "while certificates and CAs are replaced", "certs", "certs-end", certsGap),
		gap("secrets-write-gap", "while passwords and keys are replaced", "secrets", "secrets-end", upgradeGap),
		gap("nodes-write-gap", "while a node is added and removed", "nodes", "nodes-end", deadGap),
		gap("dead-host-write-gap", "while a failed host is replaced", "dead", "replaced", deadGap),
		engine.Claim("no-client-stranded", "Every publisher can publish again after the maintenance tasks.",
			check.ClientGaps{Window: engine.Window("upgrade", "nodes-end"), MinClients: traffic.Publishers,
				EndSeconds: strandedSeconds}),
		traffic.NoFalseReady(),
	}
	marks := []string{"upgrade", "upgraded", "certs", "certs-end", "dead", "replaced", "secrets", "secrets-end", "nodes",
		"nodes-end"}
	if r.Plan.Revision >= diskRevision {
		marks = append(marks, "disk", "disk-end")
		cs = append(cs,
			asWanted("disk-replaced", "A node starts on a new, empty disk, and keeps its store and its key there.",
				"new disk", 2),
			gap("dead-disk-write-gap", "while a failed disk is replaced and a node is rebuilt", "disk", "disk-end", deadGap))
	}
	return append(cs, traffic.WriterClaims(r, 300, 200, check.Preconditions{MinOps: 500, Marks: marks})...)
}

func countSteps(r *engine.Run, verb string) (n int) {
	for _, s := range r.Steps {
		if s.Spec.Verb == verb {
			n++
		}
	}
	return n
}

// run is a command of the runbook. The rehearsal ends if it fails.
func (w *workstation) run(what string, do func(ctx context.Context) (exit int, err error)) engine.Step {
	return engine.Do(succeeds+what, func(ctx context.Context, r *engine.Run) error {
		exit, err := w.measureExit(ctx, r, succeeds+what, do)
		if err == nil && exit != 0 {
			err = engine.ClusterFailed(fmt.Errorf("%s: exit code %d: %s", what, exit, w.outputEnd()))
		}
		return err
	}).As(engine.StepSpec{Verb: succeeds, Label: what})
}

// refuse is a command that must fail.
func (w *workstation) refuse(what string, do func(ctx context.Context) (exit int, err error)) engine.Step {
	return engine.Do(refuses+what, func(ctx context.Context, r *engine.Run) error {
		_, err := w.measureExit(ctx, r, refuses+what, do)
		return err
	}).As(engine.StepSpec{Verb: refuses, Label: what})
}

func (w *workstation) measureExit(ctx context.Context, r *engine.Run, name string,
	do func(ctx context.Context) (int, error)) (int, error) {
	if err := w.open(r); err != nil {
		return 0, err
	}
	began := time.Now()
	exit, err := do(ctx)
	if err != nil {
		return 0, err
	}
	r.Measure(name, "", map[string]any{"exit": exit, "seconds": time.Since(began).Seconds()})
	return exit, nil
}

// measure records what is beside what should be.
func measure(r *engine.Run, what string, id cluster.NodeID, is, wanted any) {
	r.Measure(checked+what, "", map[string]any{"is": fmt.Sprint(is), "wanted": fmt.Sprint(wanted)}, id)
}

// onEachHost is a step that looks at one host after the other. The rehearsal ends if it cannot.
func (w *workstation) onEachHost(what string,
	look func(ctx context.Context, r *engine.Run, id cluster.NodeID) error) engine.Step {
	return engine.Do(checked+what, func(ctx context.Context, r *engine.Run) error {
		if err := w.open(r); err != nil {
			return err
		}
		for _, id := range cluster.IDs(r.Cluster) {
			if err := look(ctx, r, id); err != nil && !errors.Is(err, engine.ErrClusterFailed) {
				return engine.ClusterFailed(fmt.Errorf("check %s of %s: %w", what, id, err))
			} else if err != nil {
				return err
			}
		}
		return nil
	})
}
