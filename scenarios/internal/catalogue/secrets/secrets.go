// Package secrets has the scenario that replaces the password of the routes, static keys and the keys
// of the nodes.
package secrets

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"syscall"
	"time"

	"github.com/nats-io/nkeys"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/catalogue/certs"
	"github.com/unibus/unibus/scenarios/internal/catalogue/operator"
	"github.com/unibus/unibus/scenarios/internal/catalogue/waitfor"
	"github.com/unibus/unibus/scenarios/traffic"
	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/sut/cluster"
)

const (
	nodeKey  = "internal.nk"    // in the data directory of a node
	maxSeed  = 256              // bytes of that file
	keyLimit = 15 * time.Second // until a node that was started has a new one
	downFor  = 3 * time.Second
	maxGap   = 30 // seconds without an acknowledged publish, while nodes restart

	oldPassword, newPassword = "old-password", "new-password"
	oldKey, newKey           = "old-static-key", "new-static-key"
	nodeKeys                 = "node-key"
	early                    = "early-" // before the secret was replaced
)

// rotation is the state of the secrets.
type rotation struct {
	certs     certs.Rotation
	old, next string // passwords of the routes
	keys      [2]workload.Identity
}

// Scenario replaces each secret as the runbook of the deploy kit says. Nodes are killed while they
// have different secrets.
func Scenario() engine.Scenario {
	return engine.Scenario{
		Name: "secret-rotation", Family: "secret-rotation", Only: cluster.Membershipd, Nightly: true, Seconds: 70,
		Cluster: engine.Cluster{TLS: true},
		Doc: "the route password, a static key and the keys of all nodes are rotated under load, while nodes are killed: " +
			"writes continue, and the old credentials no longer work",
		Needs: []cluster.Capability{cluster.CapLifecycle, cluster.CapStorage},
		Steps: func(p *engine.Plan) []engine.Step {
			w, order := &rotation{}, p.ShuffledNodes()
			return traffic.UnderLoad(traffic.Writers(p),
				engine.Do("make new secrets", w.prepare), engine.Mark("rotate"),
				w.install("a second password, and a static key", func() string { return w.old + "\n" + w.next }, 0),
				w.logIn(early+oldKey, 0, true), w.logInToRoutes(early+oldPassword, &w.old),
				w.install("the new password first, and another static key", func() string { return w.next + "\n" + w.old }, 1),
				replaceNodeKey(order[0]), engine.Converge("after the first restart"),
				engine.Inject("kill", faults.Kill(), faults.Leader(traffic.OrdersReplicas)),
				engine.Hold("one node down", downFor), engine.Heal("kill"), engine.Converge("after the kill"),
				replaceNodeKey(order[1]), engine.Converge("after the second restart"),
				replaceNodeKey(order[2]), engine.Converge("after the third restart"),
				w.install("only the new password", func() string { return w.next }, 1),
				engine.Inject("kill-again", faults.Kill(), faults.Random(1)), engine.Hold("one node down", downFor),
				engine.Heal("kill-again"), engine.Converge("with new secrets only"), waitfor.Evidence("rotated"),
				engine.Mark("rotated"), waitfor.Traffic(),
				w.logInToRoutes(oldPassword, &w.old), w.logInToRoutes(newPassword, &w.next),
				w.logIn(oldKey, 0, false), w.logIn(newKey, 1, true))
		},
		Claims: claims,
	}
}

func claims(r *engine.Run) []reports.Claim {
	during := engine.Window("rotate", "rotated")
	return append(traffic.WriterClaims(r, 300, 200, check.Preconditions{MinOps: 500, MinBefore: 100, MinAfter: 20,
		Marks: []string{"rotate", "rotated"}}),
		engine.Claim("old-password-refused", "No node accepts the old route password.",
			operator.Accepted(oldPassword, 0)),
		engine.Claim("new-password-accepted", "Every node accepts the new route password.",
			operator.Accepted(newPassword, 1)),
		engine.NegativeControl("old-password-early", "No node accepts the old route password. (Must fail: the password is "+
			"still in use.)", check.CodeOutOfBounds, operator.Accepted(early+oldPassword, 0)),
		engine.Claim("old-key-refused", "No node accepts the static key that was removed.", operator.Accepted(oldKey, 0)),
		engine.Claim("new-key-accepted", "Every node accepts the new static key.", operator.Accepted(newKey, 1)),
		engine.NegativeControl("old-key-early", "No node accepts the static key. (Must fail: the key has not been removed "+
			"yet.)",
			check.CodeOutOfBounds, operator.Accepted(early+oldKey, 0)),
		engine.Claim("node-keys-replaced", "Each node has generated a new node key.",
			check.Measured{Names: []string{nodeKeys}, Min: 3, Nodes: 3, Differ: [][2]string{{"before", "after"}}}),
		engine.Claim("write-gap",
			fmt.Sprintf("Writes continue: the longest time without an acknowledged publish is below %d s.", maxGap),
			check.Availability{Window: during, Kinds: []string{string(history.Publish)},
				Targets: []string{traffic.OrdersStream}, MaxGapSeconds: maxGap, MinOK: 100}),
		traffic.NoFalseReady())
}

func (w *rotation) prepare(ctx context.Context, r *engine.Run) error {
	if err := w.certs.Open(ctx, r); err != nil {
		return err
	}
	w.old, w.next = r.Cluster.(cluster.Secured).Trust().RoutePassword, rand.Text() // Open has checked the type
	for i := range w.keys {
		var err error
		if w.keys[i], err = workload.NewIdentity(); err != nil {
			return err
		}
	}
	return nil
}

// install writes the files of all nodes. They have the harness's own static key, and one of the
// scenario.
func (w *rotation) install(what string, passwords func() string, key int) engine.Step {
	return engine.Do("give all nodes "+what, func(ctx context.Context, r *engine.Run) error {
		keys := r.Env.Identity.Public() + " admin\n" + w.keys[key].Public() + "\n"
		for _, n := range r.Cluster.Nodes() {
			node, ok := n.(cluster.Rekeyed)
			if !ok {
				return fmt.Errorf("the secrets of %s cannot be replaced", n.ID())
			}
			if err := node.PutSecrets(ctx, map[string][]byte{cluster.FileRoutePassword: []byte(passwords() + "\n"),
				cluster.FileStaticKeys: []byte(keys)}); err != nil {
				return err
			}
		}
		return nil
	})
}

// logInToRoutes tries a password at every node.
func (w *rotation) logInToRoutes(name string, password *string) engine.Step {
	return engine.Do("log in to the routes: "+name, func(ctx context.Context, r *engine.Run) error {
		return w.certs.LogInToRoutes(name, func(string) string { return *password })(ctx, r)
	})
}

// logIn tries a static key at every node.
func (w *rotation) logIn(name string, key int, wanted bool) engine.Step {
	return engine.Do("log in with a static key: "+name, func(ctx context.Context, r *engine.Run) error {
		return operator.LogIn(ctx, r, name, w.keys[key], wanted)
	})
}

// replaceNodeKey removes the key of a node, which makes a new one when it starts.
func replaceNodeKey(id cluster.NodeID) engine.Step {
	return engine.Do("replace the key of "+string(id)+", and restart it", func(ctx context.Context, r *engine.Run) error {
		n, ok := r.Node(id).(cluster.Editable)
		if !ok {
			return fmt.Errorf("the files of %s cannot be changed", id)
		}
		before, err := publicKey(ctx, n)
		if err != nil {
			return err
		}
		if err := r.StopNode(ctx, id, syscall.SIGTERM); err != nil {
			return err
		}
		if _, err := n.Edit(ctx, cluster.Edit{Path: nodeKey, Kind: cluster.EditRemove}); err != nil {
			return err
		}
		if err := r.StartNode(ctx, id); err != nil {
			return err
		}
		var after string
		if err := r.Until(ctx, keyLimit, "key of "+string(id), func(ctx context.Context) bool {
			after, err = publicKey(ctx, n)
			return err == nil
		}); err != nil {
			return err
		}
		r.Measure(nodeKeys, "", map[string]any{"before": before, "after": after}, id)
		return nil
	})
}

// publicKey reads the key of a node. Its seed must not get into any evidence.
func publicKey(ctx context.Context, n cluster.Editable) (string, error) {
	seed, err := n.ReadFile(ctx, nodeKey, 0, maxSeed)
	if err != nil {
		return "", err
	}
	pair, err := nkeys.FromSeed(bytes.TrimSpace(seed))
	if err != nil {
		return "", errors.New("the file with the key of the node has none")
	}
	return pair.PublicKey()
}
