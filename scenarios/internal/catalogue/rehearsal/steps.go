package rehearsal

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/catalogue/waitfor"
	"github.com/unibus/unibus/scenarios/traffic"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/observe"
)

// exposure is the figure in the last line of 'systemd-analyze security'.
var exposure = regexp.MustCompile(`: ([0-9]+\.[0-9]+) `)

// install is chapters 1 to 4.
func (w *workstation) install() []engine.Step {
	install := func(more ...string) func(context.Context) (int, error) {
		return func(ctx context.Context) (int, error) {
			return w.deploy(ctx, "install", append([]string{"--binary", w.first()}, more...)...)
		}
	}
	return []engine.Step{
		w.refuse("certificates for a list with placeholders", func(ctx context.Context) (int, error) {
			if err := os.MkdirAll(w.dir, 0o700); err != nil {
				return 0, fmt.Errorf("create the workstation's folder: %w", err)
			}
			if err := copyFile(w.scripts+"/nodes.env", w.nodesFile()); err != nil {
				return 0, err
			}
			return w.certs(ctx)
		}),
		w.refuse("installation for a list with placeholders", install("--without-proof", withoutProof, "--yes")),
		w.run("certificates", func(ctx context.Context) (int, error) {
			if err := w.writeNodes(1); err != nil {
				return 0, err
			}
			return w.certsAndTrust(ctx)
		}),
		w.run("first administrator in the seed file", w.firstAdmin),
		w.refuse("installation without a proof", install("--yes")),
		w.run("dry run of the installation", install("--without-proof", withoutProof)),
		w.countFiles("files after the dry run"),
		w.run("installation", install("--without-proof", withoutProof, "--yes")),
		w.countFiles("files after the installation"),
		w.onEachHost("exposure", func(ctx context.Context, r *engine.Run, id cluster.NodeID) error {
			out, err := w.hosts.Run(ctx, id, "systemd-analyze --no-pager security membershipd.service | tail -n 1")
			if err != nil {
				return err
			}
			m := exposure.FindStringSubmatch(out)
			if m == nil {
				return fmt.Errorf("systemd-analyze printed %q", out)
			}
			v, err := strconv.ParseFloat(m[1], 64)
			r.Measure(checked+"exposure", "", map[string]any{"exposure": v}, id)
			return err
		}),
		w.onEachHost("deploy log", func(ctx context.Context, r *engine.Run, id cluster.NodeID) error {
			out, err := w.hosts.Run(ctx, id, "tail -n 1 /opt/unibus/deploy.log")
			digest := strings.TrimPrefix(r.Build.Digest, "sha256:")
			measure(r, "deploy log", id, strings.Contains(out, "WITHOUT PROOF: "+withoutProof) && strings.Contains(out, digest),
				true)
			return err
		}),
	}
}

// certsAndTrust generates certificates, and gives clients what they need before the nodes change.
func (w *workstation) certsAndTrust(ctx context.Context, args ...string) (int, error) {
	exit, err := w.certs(ctx, args...)
	if err == nil && exit == 0 {
		err = w.updateTrust()
	}
	return exit, err
}

// countFiles measures how many files of the kit a host has.
func (w *workstation) countFiles(what string) engine.Step {
	const find = `find /opt /etc /usr/local/bin /var/lib/unibus -mindepth 1 ` +
		`\( -path '*unibus*' -o -name '*membershipd*' \) | wc -l`
	return w.onEachHost(what, func(ctx context.Context, r *engine.Run, id cluster.NodeID) error {
		out, err := w.hosts.Run(ctx, id, find)
		if err != nil {
			return err
		}
		n, err := strconv.Atoi(strings.TrimSpace(out))
		r.Measure(checked+what, "", map[string]any{"files": n}, id)
		return err
	})
}

// firstAdmin is chapter 3. The harness's own clients use a static key.
func (w *workstation) firstAdmin(ctx context.Context) (int, error) {
	return w.seedAdmin(ctx, "root-admin")
}

func (w *workstation) seedAdmin(ctx context.Context, name string) (int, error) {
	public, err := w.newKey(ctx, w.secret("admin.nk"))
	if err != nil {
		return 0, err
	}
	keys := "# the harness's clients\n" + w.r.Env.Identity.Public() + " admin\n"
	if err := os.WriteFile(w.secret("static.keys"), []byte(keys), 0o600); err != nil {
		return 0, fmt.Errorf("write the static keys: %w", err)
	}
	exit, err := w.command(ctx, w.first(), "user", "add", name, "--store", "seed", "--seed-file",
		w.secret("first-admins.json"), "--role", "admin", "--nkey", public)
	if err != nil || exit != 0 {
		return exit, err
	}
	if _, err := os.Stat(w.secret("first-admins.json")); errors.Is(err, fs.ErrNotExist) {
		return 1, nil // the command reported success without writing the file
	}
	return 0, nil
}

// firstStart is chapters 5 and 6.
func (w *workstation) firstStart() []engine.Step {
	return []engine.Step{
		w.run("dry run of the start", func(ctx context.Context) (int, error) { return w.deploy(ctx, "start") }),
		w.run("start of all nodes", func(ctx context.Context) (int, error) {
			for _, id := range cluster.IDs(w.r.Cluster) {
				w.r.RecordStart(id)
			}
			return w.deploy(ctx, "start", "--yes")
		}),
		engine.Converge("first start at R1"),
		w.run("status", func(ctx context.Context) (int, error) { return w.deploy(ctx, "status") }),
		w.posture(1),
		w.run("status as the first administrator", func(ctx context.Context) (int, error) {
			defer func() { _ = os.Remove(w.secret("first-admins.json")) }() // the next deploy removes it from the hosts
			return w.admin(ctx, "n1", "status")
		}),
		w.refuse("installation on hosts that run", func(ctx context.Context) (int, error) {
			return w.deploy(ctx, "install", "--binary", w.first(), "--without-proof", withoutProof, "--yes")
		}),
	}
}

// posture compares what the nodes report with the runbook.
func (w *workstation) posture(replicas int) engine.Step {
	return w.onEachHost("posture", func(ctx context.Context, r *engine.Run, id cluster.NodeID) error {
		var s struct {
			Quorum struct {
				Have, Need int
			} `json:"quorum"`
			Posture struct {
				Enforce  bool   `json:"enforce"`
				TLS      bool   `json:"tls"`
				Sync     string `json:"sync"`
				Replicas int    `json:"replicas"`
			} `json:"posture"`
		}
		err := observe.FetchJSON(ctx, r.Node(id).Endpoints().Status, &s)
		text := func(have, need int, enforce, tls bool, sync string, replicas int) string {
			return fmt.Sprintf("quorum %d, need %d; enforce %t; tls %t; sync %s; R%d", have, need, enforce, tls, sync, replicas)
		}
		measure(r, "posture", id, text(s.Quorum.Have, s.Quorum.Need, s.Posture.Enforce, s.Posture.TLS, s.Posture.Sync,
			s.Posture.Replicas),
			text(3, 2, true, true, "always", replicas))
		return err
	})
}

// users is chapter 7.
func (w *workstation) users() []engine.Step {
	var public, other string
	add := func(through cluster.NodeID, key *string) func(context.Context) (int, error) {
		return func(ctx context.Context) (int, error) {
			return w.admin(ctx, through, "user", "add", "alice", "--role", "member", "--nkey", *key)
		}
	}
	return []engine.Step{
		w.run("keys of users", func(ctx context.Context) (exit int, err error) {
			if public, err = w.newKey(ctx, w.path("alice.nk")); err != nil {
				return 0, err
			}
			other, err = w.newKey(ctx, w.path("other.nk"))
			return 0, err
		}),
		w.run("user add through n1", add("n1", &public)),
		w.run("the same through n2", add("n2", &public)),
		w.refuse("the same name with another key", add("n3", &other)),
		w.run("user show through n2", func(ctx context.Context) (int, error) {
			return w.admin(ctx, "n2", "user", "show",
				"alice")
		}),
		w.onEachHost("login", func(ctx context.Context, r *engine.Run, id cluster.NodeID) error {
			node, serial, err := w.login(ctx, w.path("alice.nk"), w.secret("client-trust.crt"), id)
			w.serials[id] = serial
			measure(r, "login", id, node, id)
			return err
		}),
	}
}

// scaleUp is chapter 8. From here on clients use the cluster.
func (w *workstation) scaleUp(p *engine.Plan) []engine.Step {
	return []engine.Step{
		engine.StartLoad(traffic.Writers(p)...), engine.MoreOps(100),
		w.run("scale to R3", func(ctx context.Context) (int, error) {
			exit, err := w.admin(ctx, "n1", "scale", "--replicas", "3")
			if err == nil && exit == 0 {
				w.r.ExpectReplicas(3)
				err = w.writeNodes(3)
			}
			return exit, err
		}),
		engine.Converge("scaled to R3"), w.posture(3),
		w.run("status at R3", func(ctx context.Context) (int, error) { return w.deploy(ctx, "status") }),
	}
}

// upgrade is chapter 9.
func (w *workstation) upgrade() []engine.Step {
	upgrade := func(more ...string) func(context.Context) (int, error) {
		return func(ctx context.Context) (int, error) {
			return w.deploy(ctx, "upgrade", append([]string{"--binary", w.second, "--without-proof", withoutProof}, more...)...)
		}
	}
	return []engine.Step{
		w.run("second build", w.buildSecond), w.run("dry run of the upgrade", upgrade()),
		engine.Mark("upgrade"), w.run("rolling upgrade", upgrade("--yes")),
		waitfor.Evidence("upgraded"), engine.Mark("upgraded"),
		engine.ConvergeFromNow("after the rolling upgrade"), w.version(func(*engine.Run) string {
			return secondVersion
		}), engine.MoreOps(100),
	}
}

func (w *workstation) version(wanted func(*engine.Run) string) engine.Step {
	return w.onEachHost("version", func(ctx context.Context, r *engine.Run, id cluster.NodeID) error {
		var s struct {
			Version string `json:"version"`
		}
		err := observe.FetchJSON(ctx, r.Node(id).Endpoints().Status, &s)
		measure(r, "version", id, s.Version, wanted(r))
		return err
	})
}

// certificates is chapter 10: new certificates, then new authorities for routes and clients.
func (w *workstation) certificates() []engine.Step {
	generate := func(what string, args ...string) engine.Step {
		return w.run(what, func(ctx context.Context) (int, error) { return w.certsAndTrust(ctx, args...) })
	}
	push := func(what string) engine.Step {
		return w.run(what, func(ctx context.Context) (int, error) { return w.deploy(ctx, "certs", "--yes") })
	}
	steps := []engine.Step{
		generate("expiry dates of certificates", "--check", "--warn", "60"),
		w.run("copy of what clients trust", func(context.Context) (int, error) {
			return 0, copyFile(w.secret("client-trust.crt"), w.path("client-trust-before.crt"))
		}),
		engine.Mark("certs"), generate("new certificates", "--rotate"), push("new certificates on the hosts"),
		w.onEachHost("certificate", func(ctx context.Context, r *engine.Run, id cluster.NodeID) error {
			_, serial, err := w.login(ctx, w.path("alice.nk"), w.secret("client-trust.crt"), id)
			measure(r, "certificate", id, serial != w.serials[id], true)
			return err
		}),
	}
	for _, action := range []string{"new-ca", "switch-ca", "drop-old-ca"} {
		steps = append(steps, generate(action+" of routes", "--"+action, "route"),
			generate(action+" of clients", "--"+action, "client"), push(action+" on the hosts"))
	}
	return append(steps, waitfor.Evidence("certs-end"), engine.Mark("certs-end"),
		w.onEachHost("certificate of the new authority", func(ctx context.Context, r *engine.Run, id cluster.NodeID) error {
			if _, _, err := w.login(ctx, w.path("alice.nk"), w.secret("client-trust.crt"), id); err != nil {
				return err
			}
			_, _, err := w.login(ctx, w.path("alice.nk"), w.path("client-trust-before.crt"), id)
			measure(r, "certificate", id, err != nil && strings.Contains(err.Error(), "certificate"), true)
			return nil
		}),
		engine.ConvergeFromNow("with new authorities"), engine.MoreOps(100))
}

// deadHost is chapter 11.
func (w *workstation) deadHost() []engine.Step {
	return []engine.Step{
		engine.Mark("dead"),
		engine.Do("cut the power of n2 for good, and set up another host", func(ctx context.Context, r *engine.Run) error {
			before := w.hosts.Address("n2")
			if err := w.hosts.ReplaceHost(ctx, "n2"); err != nil {
				return err
			}
			measure(r, "new host", "n2", w.hosts.Address("n2") != before, true)
			return errors.Join(w.trust(ctx, "n2"), w.writeNodes(3))
		}),
		w.refuse("restart of n1 while n2 is down",
			func(ctx context.Context) (int, error) { return w.deploy(ctx, "restart", "--yes", "n1") }),
		w.run("certificates for the new address",
			func(ctx context.Context) (int, error) { return w.certs(ctx, "--rotate", "n2") }),
		w.run("installation on the new host", func(ctx context.Context) (int, error) {
			return w.deploy(ctx, "install", "--binary", w.second, "--without-proof", withoutProof, "--yes", "n2")
		}),
		w.run("start of the new host", func(ctx context.Context) (int, error) {
			w.r.RecordStart("n2")
			return w.deploy(ctx, "start", "--yes", "n2")
		}),
		engine.ConvergeFromNow("the new host has caught up"),
		w.run("new address and settings on the other hosts",
			func(ctx context.Context) (int, error) { return w.deploy(ctx, "config", "--yes") }),
		waitfor.Evidence("replaced"), engine.Mark("replaced"), engine.ConvergeFromNow("with the new host"),
	}
}

// backup is chapter 12: all nodes are backed up and restored, then one. At the end the first build
// returns.
func (w *workstation) backup(p *engine.Plan) []engine.Step {
	backupNodes := []cluster.NodeID{"n1"}
	if p.Revision >= safeDefaultsRevision {
		backupNodes = append(backupNodes, "n2")
	}
	return slices.Concat(
		[]engine.Step{
			w.run("nightly backup", func(ctx context.Context) (int, error) {
				for _, id := range backupNodes {
					if _, err := w.hosts.Run(ctx, id,
						"systemctl start membershipd-backup.service && ls /var/lib/unibus/backups/unibus-*.tar"); err != nil {
						return 0, err
					}
				}
				return 0, nil
			}),
			engine.Do("count the messages", w.countMessages),
		},
		w.failedBackups(),
		w.restoreKeepsDeletion(p),
		w.backupAndRestore(p, "all nodes", "late"), w.backupAndRestore(p, "n3", "later", "--node", "n3"),
		[]engine.Step{
			w.run("downgrade to the first build", func(ctx context.Context) (int, error) {
				return w.deploy(ctx, "upgrade", "--binary", w.first(), "--without-proof", withoutProof, "--yes")
			}),
			engine.ConvergeFromNow("after the downgrade"), w.version(func(r *engine.Run) string { return r.Build.Version }),
			w.run("status at the end", func(ctx context.Context) (int, error) { return w.deploy(ctx, "status") }),
		})
}

// failedBackups has a backup that must not begin, because n2 does not answer, and one that Ctrl-C
// ends.
func (w *workstation) failedBackups() []engine.Step {
	before := map[cluster.NodeID]string{}
	start := func(ctx context.Context, id cluster.NodeID) (string, error) {
		return w.hosts.Run(ctx, id, "systemctl show -p ActiveEnterTimestampMonotonic --value membershipd.service")
	}
	return []engine.Step{
		w.onEachHost("start before the refused backup",
			func(ctx context.Context, _ *engine.Run, id cluster.NodeID) (err error) {
				before[id], err = start(ctx, id)
				return err
			}),
		w.refuse("backup while n2 does not answer", func(ctx context.Context) (int, error) {
			list, err := os.ReadFile(w.nodesFile())
			if err != nil {
				return 0, fmt.Errorf("read the list of nodes: %w", err)
			}
			// ssh knows no host key for this address, and refuses to connect.
			dead := strings.Replace(string(list), "root@"+w.hosts.Address("n2"), "root@127.0.0.1", 1)
			if err := os.WriteFile(w.path("n2-dead.env"), []byte(dead), 0o600); err != nil {
				return 0, fmt.Errorf("write a list of nodes: %w", err)
			}
			return w.command(ctx, filepath.Join(w.scripts, "backup-cluster.sh"), "backup", "--nodes", w.path("n2-dead.env"),
				"--ssh-config", w.hosts.SSHConfig(), "--out", w.path("backup-refused"), "--yes")
		}),
		w.onEachHost("start after the refused backup", func(ctx context.Context, r *engine.Run, id cluster.NodeID) error {
			now, err := start(ctx, id)
			measure(r, "start after the refused backup", id, strings.TrimSpace(now), strings.TrimSpace(before[id]))
			return err
		}),
		w.refuse("backup that Ctrl-C ends", func(ctx context.Context) (int, error) {
			stopped := make(chan struct{})
			go func() {
				defer close(stopped)
				_ = w.r.Until(ctx, time.Minute, "stop of n1", func(ctx context.Context) bool {
					out, err := w.hosts.Run(ctx, "n1", "systemctl is-active membershipd.service || true")
					return err == nil && strings.TrimSpace(out) != "active"
				}) // if n1 does not stop, the backup succeeds and the claim "refusals" fails
			}()
			return w.commandUntil(ctx, stopped, filepath.Join(w.scripts, "backup-cluster.sh"), "backup", "--nodes",
				w.nodesFile(), "--ssh-config", w.hosts.SSHConfig(), "--out", w.path("backup-interrupted"), "--yes")
		}),
		engine.ConvergeFromNow("after the interrupted backup"),
	}
}

// restoreKeepsDeletion deletes a user after a backup. The restore must not bring the user back.
func (w *workstation) restoreKeepsDeletion(p *engine.Plan) []engine.Step {
	if p.Revision < safeDefaultsRevision {
		return nil
	}
	const user = "leaver"
	return []engine.Step{
		w.run("user add before a backup", func(ctx context.Context) (int, error) { return w.addMember(ctx, user) }),
		w.run("backup with that user", func(ctx context.Context) (int, error) {
			return w.backupScript(ctx, "backup", "--out", w.path("backup-"+user), "--yes")
		}),
		engine.ConvergeFromNow("after the backup with that user"),
		w.run("user delete after the backup", func(ctx context.Context) (int, error) {
			return w.admin(ctx, "n3", "user", "delete", user)
		}),
		w.run("restore after the deletion", func(ctx context.Context) (int, error) {
			return w.backupScript(ctx, "restore", "--from", w.path("backup-"+user), "--yes")
		}),
		engine.ConvergeFromNow("after the restore that keeps the deletion"), w.restoredWithout(user),
	}
}

func (w *workstation) addMember(ctx context.Context, user string) (int, error) {
	public, err := w.newKey(ctx, w.path(user+".nk"))
	if err != nil {
		return 0, err
	}
	return w.admin(ctx, "n3", "user", "add", user, "--role", "member", "--nkey", public)
}

// backupAndRestore adds a user after the backup. A restore with --old-access must remove it, and keep
// everything else.
func (w *workstation) backupAndRestore(p *engine.Plan, of, user string, nodes ...string) []engine.Step {
	backup := func(more ...string) func(context.Context) (int, error) {
		return func(ctx context.Context) (int, error) {
			return w.backupScript(ctx, "backup", slices.Concat([]string{"--out", w.path("backup-" + user)}, nodes, more)...)
		}
	}
	restore := func(more ...string) func(context.Context) (int, error) {
		if p.Revision >= safeDefaultsRevision {
			more = append(more, "--old-access")
		}
		return func(ctx context.Context) (int, error) {
			return w.backupScript(ctx, "restore", append([]string{"--from", w.path("backup-" + user)}, more...)...)
		}
	}
	return []engine.Step{
		w.run("dry run of the backup of "+of, backup()), w.run("backup of "+of, backup("--yes")),
		engine.ConvergeFromNow("after the backup of " + of),
		w.run("user add after the backup of "+of, func(ctx context.Context) (int, error) {
			return w.addMember(ctx, user)
		}),
		w.onEachHost("login before the restore", func(ctx context.Context, r *engine.Run, id cluster.NodeID) error {
			node, _, err := w.login(ctx, w.path(user+".nk"), w.secret("client-trust.crt"), id)
			measure(r, "login", id, node, id)
			return err
		}),
		w.run("dry run of the restore of "+of, restore()), w.run("restore of "+of, restore("--yes")),
		engine.ConvergeFromNow("after the restore of " + of), w.restoredWithout(user),
	}
}

// restoredWithout checks that every node has the counted messages, and accepts alice but not the given user.
func (w *workstation) restoredWithout(user string) engine.Step {
	return w.onEachHost("restored", func(ctx context.Context, r *engine.Run, id cluster.NodeID) error {
		v := observe.Node(ctx, r.Node(id))
		s := v.Stream(traffic.OrdersReplicas)
		if s == nil {
			return errors.Join(errors.New("the orders stream does not exist"), v.Err)
		}
		_, _, early := w.login(ctx, w.path("alice.nk"), w.secret("client-trust.crt"), id)
		_, _, late := w.login(ctx, w.path(user+".nk"), w.secret("client-trust.crt"), id)
		measure(r, "restored", id, fmt.Sprintf("%d messages; alice %t; %s %t", s.Msgs, early == nil, user, late == nil),
			fmt.Sprintf("%d messages; alice true; %s false", w.messages, user))
		return nil
	})
}

func (w *workstation) countMessages(ctx context.Context, r *engine.Run) error {
	return r.Until(ctx, 10*time.Second, "answer of n1", func(ctx context.Context) bool {
		if code, _, err := observe.Get(ctx, r.Node("n1").Endpoints().Ready); err != nil || code != http.StatusOK {
			return false
		}
		v := observe.Node(ctx, r.Node("n1"))
		s := v.Stream(traffic.OrdersReplicas)
		if s == nil {
			return false
		}
		w.messages = s.Msgs
		return true
	})
}
