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

// This file implements "membershipd resolve", with which the operator settles an ambiguous difference by choosing a
// replica. The replicas of a stream regularly compare their contents, and vote on which of them is wrong. The
// operator's choice is kept only in memory: the chosen replica announces it in each comparison and wins every vote,
// until all replicas agree with it.
//
// A difference is ambiguous if a repair would lose messages and nothing proves that it should, for example if one
// replica has deleted a message that another has lost (vote.go). A replica has forked if its Raft log has committed
// entries that the leader lacks (fork.go).

// downNodeTimeout is how long Resolve waits for a node that appears to be down. The whole request has two seconds.
const downNodeTimeout = 250 * time.Millisecond

// resolveHint describes an ambiguity, and gives the command that settles it.
func (r *replica) resolveHint(a ambiguity) string {
	name := r.asset.Account + "/" + r.asset.Stream
	if !shellWord.MatchString(name) {
		name = "'" + strings.ReplaceAll(name, "'", `'"'"'`) + "'"
	}
	return a.String() + "; decide with: membershipd resolve " + name + " --keep NODE"
}

// shellWord matches the names that need no quoting in a shell.
var shellWord = regexp.MustCompile(`^[\w/-]+$`)

// Resolve declares that the stream's replica on node req.Keep is the right one. It fails unless some replica awaits
// a decision. The other replicas are resynced after it returns.
//
// Resolve calls recordChoice after validating the choice and before applying it, and stops if it fails.
func (c *Comparer) Resolve(ctx context.Context, req control.ResolveRequest, recordChoice func() error) error {
	if c == nil || !c.running.Load() {
		return control.Errorf(control.Unavailable, "this node compares no replicas: ask another one")
	}
	assets := c.js.Assets()
	i := slices.IndexFunc(assets, func(a seam.Asset) bool { return a.Account+"/"+a.Stream == req.Stream })
	if i < 0 {
		return control.Errorf(control.NotFound, "there is no stream %q: name it as in the report, such as BUS/ORDERS",
			req.Stream)
	}
	group := assets[i].Group
	chosen := store.PeerID(req.Keep) // the Raft peer ID for that node name
	if !slices.Contains(assets[i].Peers, chosen) {
		return control.Errorf(control.NotFound, "%q has no replica of that stream", req.Keep)
	}
	// First find out whether a decision is needed, and which nodes can be told.
	nodes := []string{chosen} // the chosen node is told first
	awaitsDecision := false
	for _, node := range assets[i].Peers {
		mustAnswer := node == chosen || node == c.self || c.PeersUp()[c.js.NodeName(node)]
		resp, err := c.queryAmbiguity(ctx, node, group, mustAnswer)
		switch {
		case err != nil && !mustAnswer: // the node is down
		case err != nil:
			return control.Errorf(control.Unavailable, "cannot ask %s: %v", c.js.NodeName(node), err)
		case node == chosen && resp.Forked:
			return control.Errorf(control.Conflict, "the others have gone on without the Raft log of %s. Keep another "+
				"node, and publish again what %[1]s has in %s/; or stop all nodes, and run 'membershipd recover' on %[1]s",
				req.Keep, diverged.Name)
		case node != chosen:
			nodes = append(nodes, node)
		}
		awaitsDecision = awaitsDecision || resp.AwaitsDecision
	}
	if !awaitsDecision {
		return control.Errorf(control.Conflict, "no replica of that stream waits for a decision")
	}
	if err := recordChoice(); err != nil {
		return err
	}
	for _, node := range nodes {
		if _, err := c.ask(ctx, node, request{Verb: verbChoose, Group: group, Chosen: chosen}); err != nil {
			return control.Errorf(control.Unknown, "cannot tell %s, so run the command again: %v", c.js.NodeName(node), err)
		}
	}
	return nil
}

// queryAmbiguity asks a node whether its replica awaits a decision. A node that appears to be down (mustAnswer is
// false) is asked too, with a short timeout, because it may have just returned with the disputed replica.
func (c *Comparer) queryAmbiguity(ctx context.Context, node, group string, mustAnswer bool) (response, error) {
	if !mustAnswer {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, downNodeTimeout)
		defer cancel()
	}
	return c.ask(ctx, node, request{Verb: verbChoose, Group: group}) // without Chosen, this only asks
}

// handleChoose responds to verbChoose. It reports whether the replica awaits a decision and, unless chosen is empty,
// records that the operator has chosen the replica of the node with that peer ID.
func (c *Comparer) handleChoose(r *replica, chosen string) (resp response) {
	defer c.wake.Send() // wakes the comparer's loop, for the check requested below
	c.withLock(func() {
		resp.Forked = r.fork.forked.Load()
		resp.AwaitsDecision = r.finding != nil && r.finding.ambiguity != unambiguous
		if chosen != "" {
			r.chosenByOperator = chosen == c.self
			// Resolve never chooses a forked replica, so this one has lost, and its repair may proceed (fork.go).
			r.forkOverruled = resp.Forked
			// By choosing, the operator gives up the messages that only an absent replica may have.
			if resp.AwaitsDecision && r.finding.ambiguity == awaitingReplica {
				r.lostJobsAbandoned = true
			}
			r.requestCheck()
		}
	})
	return resp
}
