package compare

import (
	"context"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/unibus/unibus/sut/membershipd/control"
	"github.com/unibus/unibus/sut/membershipd/internal/diverged"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/store"
)

// advice names the command with which the operator ends a doubt.
func (r *replica) advice(d doubt) string {
	name := r.asset.Account + "/" + r.asset.Stream
	if !shellWord.MatchString(name) {
		name = "'" + strings.ReplaceAll(name, "'", `'"'"'`) + "'"
	}
	return d.String() + "; decide with: membershipd resolve " + name + " --keep NODE"
}

var shellWord = regexp.MustCompile(`^[\w/-]+$`)

// Resolve declares one node's copy of a stream right, where the nodes cannot tell. They heal the others after it has
// returned. It calls record once the choice is valid, and before it takes effect.
func (c *Comparer) Resolve(ctx context.Context, req control.ResolveRequest, record func() error) error {
	if c == nil || !c.runs.Load() {
		return control.Errorf(control.Unavailable, "this node compares no replicas: ask another one")
	}
	assets := c.js.Assets()
	i := slices.IndexFunc(assets, func(a seam.Asset) bool { return a.Account+"/"+a.Stream == req.Stream })
	if i < 0 {
		return control.Errorf(control.NotFound, "there is no stream %q: name it as in the report, such as BUS/ORDERS",
			req.Stream)
	}
	group, chosen := assets[i].Group, store.PeerID(req.Keep)
	if !slices.Contains(assets[i].Peers, chosen) {
		return control.Errorf(control.NotFound, "%q has no replica of that stream", req.Keep)
	}
	nodes, doubts := []string{chosen}, false
	for _, node := range assets[i].Peers {
		needed := node == chosen || node == c.self || c.Up()[c.js.NodeName(node)]
		a, err := c.askForDoubts(ctx, node, group, needed)
		switch {
		case err != nil && !needed:
		case err != nil:
			return control.Errorf(control.Unavailable, "cannot ask %s: %v", c.js.NodeName(node), err)
		case node == chosen && a.Forked:
			return control.Errorf(control.Conflict, "the others have gone on without the Raft log of %s. Keep another "+
				"node, and publish again what %[1]s has in %s/; or stop all nodes, and run 'membershipd recover' on %[1]s",
				req.Keep, diverged.Name)
		case node != chosen:
			nodes = append(nodes, node)
		}
		doubts = doubts || a.Doubts
	}
	if !doubts {
		return control.Errorf(control.Conflict, "no replica of that stream waits for a decision")
	}
	if err := record(); err != nil {
		return err
	}
	for _, node := range nodes {
		if _, err := c.ask(ctx, node, request{Verb: choose, Group: group, Chosen: chosen}); err != nil {
			return control.Errorf(control.Unknown, "cannot tell %s, so repeat the command: %v", c.js.NodeName(node), err)
		}
	}
	return nil
}

// askForDoubts waits only briefly for a node that counts as down. It may have just returned with the doubt.
func (c *Comparer) askForDoubts(ctx context.Context, node, group string, needed bool) (answer, error) {
	if !needed {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, time.Second/4) // the whole request has two seconds
		defer cancel()
	}
	return c.ask(ctx, node, request{Verb: choose, Group: group})
}

// choose takes the operator's choice, or "" to learn whether one is needed. The chosen replica says so in its
// surveys, until the others agree with it.
func (c *Comparer) choose(r *replica, node string) (a answer) {
	defer c.wake.Send()
	c.update(func() {
		a.Forked, a.Doubts = r.lineage.forked.Load(), r.finding != nil && r.finding.doubt != certain
		if node != "" {
			r.chosen, r.overruled = node == c.self, a.Forked
			r.abandons = r.abandons || a.Doubts && r.finding.doubt == awaited
			r.doubt()
		}
	})
	return a
}
