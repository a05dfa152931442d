package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/dustin/go-humanize/english"
	"github.com/spf13/cobra"

	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/membershipd/backup"
	"github.com/unibus/unibus/sut/membershipd/control"
	"github.com/unibus/unibus/sut/membershipd/health"
)

const (
	nodeTimeout = 24 * time.Hour // large streams are copied first
	nodePoll    = time.Second
	// returnTime is for a node that fails while the others copy its streams. Its supervisor starts it
	// again.
	returnTime  = 30 * time.Second
	fewestNodes = 3 // that must stay
)

func newNode(getenv func(string) string) *cobra.Command {
	t := &target{}
	return newGroup("node", "Add, remove and replace nodes",
		`Add, remove and replace the nodes of a cluster while it serves clients. Run three or five nodes:
four nodes survive only one failure, the same as three.`, t,
		newNodeList(t, getenv), newNodeAdd(t, getenv), newNodeReplace(t, getenv), newNodeRemove(t, getenv))
}

// howToJoin is for the commands that wait for a new node.
const howToJoin = `Start the new node with "membershipd serve". Give it a name
that the cluster has never used, and list its own address and those of the other nodes in --routes.
The other nodes need no new settings.`

func newNodeAdd(t *target, getenv func(string) string) *cobra.Command {
	return &cobra.Command{
		Use: "add NAME", Short: "Wait until a new node has joined and is ready", Args: exactly(1),
		Long:    "Wait until a new node has joined and is ready. " + howToJoin,
		Example: "  membershipd node add n4 --nkey-file admin.nk",
		RunE: func(c *cobra.Command, args []string) error {
			return t.callFor(c, getenv, nodeTimeout, func(ctx context.Context, client *control.Client) error {
				s, err := awaitNode(ctx, client, args[0], tell(c))
				if err != nil {
					return err
				}
				return t.print(c, s,
					fmt.Sprintf("%s is ready. The cluster has %s.", args[0], english.Plural(s.ClusterSize, "node", "")))
			})
		},
	}
}

func newNodeReplace(t *target, getenv func(string) string) *cobra.Command {
	r := removal{}
	c := &cobra.Command{
		Use: "replace OLD NEW", Short: "Remove a node as soon as a new one is ready", Args: exactly(2),
		Long: "Remove a node as soon as a new one with another name is ready. " + howToJoin + `

To replace a dead host and keep its node name, you do not need this command: start the node on the
new host with an empty data directory.`,
		Example: "  membershipd node replace n2 n4 --nkey-file admin.nk",
		RunE: func(c *cobra.Command, args []string) error {
			return t.callFor(c, getenv, nodeTimeout, func(ctx context.Context, client *control.Client) error {
				if _, err := awaitNode(ctx, client, args[1], tell(c)); err != nil {
					return err
				}
				return r.run(ctx, t, c, client, args[0])
			})
		},
	}
	r.flags(c)
	return c
}

// tell prints what a command waits for, and not the same twice.
func tell(c *cobra.Command) func(waits string) {
	last := ""
	return func(waits string) {
		if waits != last {
			last = waits
			_, _ = fmt.Fprintln(c.ErrOrStderr(), waits) // only the result counts
		}
	}
}

// awaitNode waits until a node is ready, and a member for all nodes that serve. They learn of it a
// moment later than it does, and until then refuse to remove another.
func awaitNode(ctx context.Context, client *control.Client, name string, tell func(string)) (health.Status, error) {
	for {
		attempt, cancel := context.WithTimeout(ctx, requestTimeout)
		s, err := client.StatusOf(attempt, name)
		cancel()
		switch {
		case err == nil && s.Ready:
			late := unaware(askPeers(ctx, client, s), name)
			if len(late) == 0 {
				return s, ctx.Err()
			}
			tell(name + " is ready, but is not yet seen as a member by " + strings.Join(late, ", "))
		case err == nil:
			tell(name + " is not ready: " + strings.Join(s.Reasons, "; "))
		default:
			tell("waiting for " + name + " to start")
		}
		if !await.Sleep(ctx, nodePoll) {
			return s, ctx.Err()
		}
	}
}

// unaware returns the nodes that serve, and do not count that node towards their quorum. One that
// does not serve may be the broken node that is to be replaced.
func unaware(nodes map[string]health.Status, name string) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(nodes)), func(node string) bool {
		s := nodes[node]
		return !s.Serves || slices.ContainsFunc(s.Peers, func(p health.Peer) bool { return p.Name == name && p.Current })
	})
}

func newNodeList(t *target, getenv func(string) string) *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "List the nodes", Args: cobra.NoArgs,
		Example: "  membershipd node list --nkey-file admin.nk",
		RunE: func(c *cobra.Command, _ []string) error {
			return t.call(c, getenv, func(ctx context.Context, client *control.Client) error {
				s, err := client.Status(ctx)
				if err != nil {
					return err
				}
				nodes := askPeers(ctx, client, s)
				nodes[s.Node] = s
				for _, p := range s.Peers {
					if _, ok := nodes[p.Name]; !ok {
						nodes[p.Name] = health.Status{Node: p.Name}
					}
				}
				var rows []string
				for _, name := range slices.Sorted(maps.Keys(nodes)) {
					rows = append(rows, nodeRow(nodes[name], s.MetaLeader))
				}
				return t.printTable(c, nodes, "NODE\tSTATE\tVERSION", rows)
			})
		},
	}
}

func nodeRow(s health.Status, leader string) string {
	state := "ready"
	switch {
	case s.Version == "":
		return s.Node + "\tno answer\t"
	case !s.Ready:
		state = "not ready: " + s.Reason
	case s.Node == leader:
		state = "ready, leader"
	}
	return fmt.Sprintf("%s\t%s\t%s", s.Node, state, s.Version)
}

func newNodeRemove(t *target, getenv func(string) string) *cobra.Command {
	r := removal{}
	c := &cobra.Command{
		Use: "remove NAME", Short: "Remove a node from the cluster permanently", Args: exactly(1),
		Long: `Remove a node from the cluster permanently. If the node is running, the other nodes first copy its
streams. The node stops once all other nodes are healthy, and cannot be started again with its current
data. At least three nodes must remain.

You can interrupt the command and run it again.`,
		Example: "  membershipd node remove n4 --nkey-file admin.nk",
		RunE: func(c *cobra.Command, args []string) error {
			return t.callFor(c, getenv, nodeTimeout, func(ctx context.Context, client *control.Client) error {
				return r.run(ctx, t, c, client, args[0])
			})
		},
	}
	r.flags(c)
	return c
}

// removal has the flags of the commands that remove a node.
type removal struct{ lose bool }

func (r *removal) flags(c *cobra.Command) {
	c.Flags().BoolVar(&r.lose, "lose-streams", false,
		"remove the node even if streams lose their only replica and become empty")
}

func (r *removal) run(ctx context.Context, t *target, c *cobra.Command, client *control.Client, name string) error {
	if err := r.remove(ctx, client, name, tell(c)); err != nil {
		return err
	}
	return t.print(c, control.NodeRemoveResponse{Removed: true}, name+" is removed. Disable its service.")
}

// remove takes one step after the other until the node is removed. Once the first one was accepted,
// other nodes may answer, or none for a while.
func (r *removal) remove(ctx context.Context, client *control.Client, name string, tell func(waits string)) error {
	for accepted, stopping := false, false; ; {
		patience := returnTime
		if !accepted || stopping {
			patience = 0
		}
		resp, err := r.step(ctx, client, name, patience)
		if busy, ok := errors.AsType[notSpared](err); ok && (accepted || !busy.down) {
			tell(busy.Error())
			if !await.Sleep(ctx, nodePoll) {
				return ctx.Err()
			}
			continue
		}
		refused, _ := errors.AsType[*control.Error](err)
		switch {
		case resp.Removed, accepted && refused != nil && refused.Code == control.NotFound:
			return nil
		case err == nil:
			accepted, stopping = true, stopping || resp.Stopping
			tell(resp.Waits)
		case stopping && refused != nil && refused.Code == control.Conflict: // it has stopped, and is still a member
			tell(err.Error())
		case !accepted || refused != nil && refused.Code != control.Unknown && refused.Code != control.Unavailable:
			return err
		case refused == nil:
			tell(err.Error())
		}
		if !await.Sleep(ctx, nodePoll) {
			return ctx.Err()
		}
	}
}

// step makes one request. If the node has been down for longer than patience, the others remove it
// without copying its streams. step refuses that if it has the only copy of one.
func (r *removal) step(ctx context.Context, client *control.Client, name string,
	patience time.Duration) (resp control.NodeRemoveResponse, err error) {
	s, err := client.Status(ctx)
	if err != nil {
		return resp, err
	}
	i := slices.IndexFunc(s.Peers, func(p health.Peer) bool { return p.Name == name })
	down := s.Node != name && (i < 0 || !s.Peers[i].Current)
	if down && i >= 0 && s.Peers[i].SeenSeconds >= 0 && s.Peers[i].SeenSeconds < patience.Seconds() {
		resp.Waits = fmt.Sprintf("%s does not answer; waiting up to %v for it to return", name, returnTime)
		return resp, nil
	}
	if down && !r.lose {
		if err := checkLoss(ctx, client, name); err != nil {
			return resp, err
		}
	}
	if !down && s.ClusterSize > fewestNodes { // the daemon refuses otherwise
		if err := checkSpared(s, askPeers(ctx, client, s), name); err != nil {
			return resp, err
		}
	}
	return client.RemoveNode(ctx, control.NodeRequest{Name: name, Down: down})
}

// notSpared says why the cluster still needs a node.
type notSpared struct {
	why  string
	down bool // another node is down for longer than a restart takes
}

func (n notSpared) Error() string { return n.why }

// checkSpared returns a notSpared unless all nodes but one are healthy. A node that still copies a
// stream may need the one that leaves. s is what one node says, and peers what the others do.
func checkSpared(s health.Status, peers map[string]health.Status, name string) error {
	var why []string
	down := false
	if s.Node != name && !s.Ready {
		why = append(why, s.Node+" is not healthy: "+s.Reason)
	}
	for _, p := range s.Peers {
		switch peer, answers := peers[p.Name]; {
		case p.Name == name:
		case !answers:
			why = append(why, p.Name+" does not answer: start it, or remove it first")
			down = down || p.SeenSeconds < 0 || p.SeenSeconds > returnTime.Seconds()
		case !peer.Ready:
			why = append(why, p.Name+" is not healthy: "+peer.Reason)
		}
	}
	if len(why) == 0 {
		return nil
	}
	return notSpared{why: fmt.Sprintf("cannot remove %s yet: %s", name, strings.Join(why, "; ")), down: down}
}

// checkLoss refuses if a node that is down has the only copy of a stream.
func checkLoss(ctx context.Context, client *control.Client, name string) error {
	silent, err := backup.SilentStreams(ctx, client)
	if err != nil || len(silent) == 0 {
		return err
	}
	return fmt.Errorf("%s is down, and no other node answers for these streams: %s; start %s again, or pass "+
		"--lose-streams", name, strings.Join(silent, ", "), name)
}
