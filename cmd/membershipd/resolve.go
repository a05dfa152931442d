package main

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/unibus/unibus/sut/membershipd"
	"github.com/unibus/unibus/sut/membershipd/control"
)

// newResolve returns the command 'membershipd resolve', with which an operator settles a conflict between a stream's
// replicas that the nodes cannot settle themselves.
func newResolve(getenv func(string) string) *cobra.Command {
	var t target // the flags for reaching the cluster and for the output format
	var req control.ResolveRequest
	c := &cobra.Command{
		Use: "resolve STREAM --keep NODE", Short: "Choose which replica of a stream to keep", Args: exactly(1),
		Long: `Choose which replica of a stream to keep, when "membershipd status" asks you to. The nodes ask if a
stream's replicas have diverged, or if they cannot tell whether messages were deleted or lost. The node
that reports the conflict has written the affected messages to diverged/ in its data directory.

The other replicas are resynced from the replica on NODE. Each first saves the messages that it discards
to diverged/. "membershipd status" shows when they have resynced.`,
		Example: "  membershipd resolve BUS/ORDERS --keep n2 --nkey-file admin.nk",
		RunE: func(c *cobra.Command, args []string) error {
			if req.Keep == "" {
				return errors.New("--keep is required: the node whose replica is right")
			}
			req.Stream = args[0]
			if !strings.Contains(req.Stream, "/") { // the request needs ACCOUNT/STREAM; default to the users' account
				req.Stream = membershipd.AccountBus + "/" + req.Stream
			}
			return t.call(c, getenv, func(ctx context.Context, client *control.Client) error {
				if err := client.Resolve(ctx, req); err != nil {
					return err
				}
				return t.print(c, req, fmt.Sprintf("the other replicas of %s will be resynced from %s", req.Stream, req.Keep))
			})
		},
	}
	t.flags(c)
	c.Flags().StringVar(&req.Keep, "keep", "", "the node whose replica to keep")
	return c
}
