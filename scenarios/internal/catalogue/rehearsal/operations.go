package rehearsal

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/catalogue/waitfor"
	"github.com/unibus/unibus/scenarios/traffic"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/observe"
)

const recoverLimit = time.Minute // until a node serves alone

// script runs lines of the runbook as root on a host.
func (w *workstation) script(what string, id cluster.NodeID, lines string) engine.Step {
	return w.run(what, func(ctx context.Context) (int, error) {
		began, exit := time.Now(), 0
		out, err := w.hosts.Run(ctx, id, lines)
		if w.output = out; err != nil {
			w.output, exit = out+err.Error()+"\n", 1
		}
		return exit, w.log("ssh "+string(id), []string{lines}, exit, time.Since(began))
	})
}

// newSecrets is the chapter about passwords and keys.
func (w *workstation) newSecrets() []engine.Step {
	change := func(what, command string) engine.Step {
		return w.run(what, func(ctx context.Context) (int, error) {
			exit, err := w.command(ctx, "bash", "-c", command, "bash", w.secret("cluster.pass"))
			if err != nil || exit != 0 {
				return exit, err
			}
			return w.deploy(ctx, "config", "--yes")
		})
	}
	return []engine.Step{
		engine.Mark("secrets"),
		change("second password of the routes", `openssl rand -hex 24 >>"$1"`),
		change("use of the new password", `sed -i '1{h;d};$G' "$1"`),
		change("end of the old password", `sed -i 2d "$1"`),
		w.script("end of the key of a node", "n3", "rm /var/lib/unibus/internal.nk"),
		w.run("new key of a node", func(ctx context.Context) (int, error) { return w.deploy(ctx, "restart", "--yes", "n3") }),
		engine.ConvergeFromNow("with new secrets"), waitfor.Evidence("secrets-end"), engine.Mark("secrets-end"),
	}
}

// fourthNode adds a node and removes it. Its host is empty again afterwards.
func (w *workstation) fourthNode() []engine.Step {
	const id = "n4"
	return []engine.Step{
		engine.Mark("nodes"),
		w.run("certificates of a fourth node", func(ctx context.Context) (int, error) {
			f, err := os.OpenFile(w.nodesFile(), os.O_APPEND|os.O_WRONLY, 0)
			if err != nil {
				return 0, fmt.Errorf("add a node to the list: %w", err)
			}
			_, err = fmt.Fprintf(f, "NODE %s %s root@%[2]s\n", id, w.hosts.Address(id))
			if err := errors.Join(err, f.Close(), w.trust(ctx, id)); err != nil {
				return 0, fmt.Errorf("add a node to the list: %w", err)
			}
			return w.certs(ctx)
		}),
		w.run("installation of the fourth node", func(ctx context.Context) (int, error) {
			return w.deploy(ctx, "install", "--binary", w.second, "--without-proof", withoutProof, "--yes", id)
		}),
		w.run("start of the fourth node", func(ctx context.Context) (int, error) {
			return w.deploy(ctx, "start", "--yes", id)
		}),
		w.run("node list", func(ctx context.Context) (int, error) { return w.admin(ctx, "n1", "node", "list") }),
		w.run("node remove", func(ctx context.Context) (int, error) { return w.admin(ctx, "n1", "node", "remove", id) }),
		engine.Do("set up another host in its place", func(ctx context.Context, _ *engine.Run) error {
			return errors.Join(w.writeNodes(3), w.hosts.ReplaceHost(ctx, id))
		}),
		engine.ConvergeFromNow("with three nodes again"), waitfor.Evidence("nodes-end"), engine.Mark("nodes-end"),
	}
}

// restoreStream backs up the running cluster, and replaces a stream by its copy.
func (w *workstation) restoreStream(p *engine.Plan) []engine.Step {
	restore := func(ctx context.Context) (int, error) {
		return w.admin(ctx, "n2", "restore", w.path("monday.tar"), "--stream", traffic.OrdersStream, "--replace",
			traffic.OrdersStream)
	}
	var unmirror []engine.Step
	if p.Revision >= safeDefaultsRevision {
		unmirror = []engine.Step{
			w.refuse("restore of a stream that the second site mirrors", restore),
			w.run("removal of the second site's consumer", w.removeMirror),
		}
	}
	return slices.Concat([]engine.Step{
		w.run("backup of the running cluster", func(ctx context.Context) (int, error) {
			return w.admin(ctx, "n1", "backup", w.path("monday.tar"), "--all-streams")
		}),
		w.run("backup verify", func(ctx context.Context) (int, error) {
			return w.command(ctx, w.first(), "backup", "verify", w.path("monday.tar"))
		}),
	}, unmirror, []engine.Step{
		w.run("restore of a stream", restore),
		engine.ConvergeFromNow("after the restore of a stream"), w.sameMessages("restored stream", "n3", w),
	})
}

// sameMessages compares the orders of a node with the last count, and logs in there.
func (w *workstation) sameMessages(what string, id cluster.NodeID, site *workstation) engine.Step {
	return engine.Do(checked+what, func(ctx context.Context, r *engine.Run) error {
		v := observe.Node(ctx, r.Node(id))
		s := v.Stream(traffic.OrdersReplicas)
		if s == nil {
			return engine.ClusterFailed(errors.Join(errors.New("the stream does not exist"), v.Err))
		}
		_, _, err := w.login(ctx, w.path("alice.nk"), site.secret("client-trust.crt"), id)
		measure(r, what, id, fmt.Sprintf("%d messages, alice %t", s.Msgs, err == nil),
			fmt.Sprintf("%d messages, alice true", w.messages))
		return nil
	})
}

// quorumGone destroys the disks of two hosts. The third one goes on alone, and they join it again.
func (w *workstation) quorumGone() []engine.Step {
	const recoverNode = "env $(grep ^UNIBUS_ /etc/unibus/membershipd.env) membershipd recover"
	lost := []cluster.NodeID{"n2", "n3"}
	steps := []engine.Step{}
	for _, id := range lost {
		steps = append(steps, w.script("loss of the disk of "+string(id), id,
			"systemctl stop membershipd && rm -r /var/lib/unibus/data"))
	}
	steps = append(steps,
		w.script("recover without --yes", "n1", "systemctl stop membershipd\n"+recoverNode),
		w.script("recover", "n1", recoverNode+" --yes\nsystemctl start membershipd"),
		engine.WaitReady(recoverLimit, "n1"), w.sameMessages("recovered", "n1", w))
	for _, id := range lost {
		steps = append(steps, w.script("start of the new "+string(id), id, "systemctl start membershipd"))
	}
	return append(steps, engine.ConvergeFromNow("with two new nodes"))
}
