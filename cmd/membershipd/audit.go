package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"time"

	"github.com/spf13/cobra"

	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/base/spelling"
	"github.com/unibus/unibus/sut/membershipd/control"
)

// auditPoll is the time between two questions for new records.
const auditPoll = time.Second

func newAudit(getenv func(string) string) *cobra.Command {
	var t target
	var req control.AuditRequest
	var since time.Duration
	var follow bool
	c := &cobra.Command{
		Use: "audit", Short: "Show who changed what", Args: cobra.NoArgs,
		Long: `Show who changed users, roles, rooms, members, settings, streams and durable consumers, and what
the nodes have repaired. A new change takes about a second to appear. --json prints one object per line.`,
		Example: "  membershipd audit --since 24h --user alice --nkey-file admin.nk\n" +
			"  membershipd audit --follow --json --nkey-file admin.nk",
		RunE: func(c *cobra.Command, _ []string) error {
			if since > 0 {
				req.Since = time.Now().Add(-since)
			}
			timeout := importTimeout
			if follow {
				timeout = math.MaxInt64
			}
			return t.callFor(c, getenv, timeout, func(ctx context.Context, client *control.Client) error {
				return t.audit(ctx, c.OutOrStdout(), client, req, follow)
			})
		},
	}
	t.flags(c)
	c.Flags().Var(spelling.Flag(&since, 0), "since", "show only changes within this `duration`, such as 1h")
	c.Flags().StringVar(&req.User, "user", "", "show only changes made by or to this `user`")
	c.Flags().BoolVarP(&follow, "follow", "f", false, "keep printing new changes until Ctrl-C")
	return c
}

func (t *target) audit(ctx context.Context, out io.Writer, client *control.Client, req control.AuditRequest,
	follow bool) error {
	for {
		page, err := client.Audit(ctx, req)
		var e *control.Error
		switch {
		case follow && ctx.Err() != nil:
			return nil //nolint:nilerr // Ctrl-C ends it
		case follow && errors.As(err, &e) && e.Code == control.Unavailable: // an election
		case err != nil:
			return err
		default:
			req.After = page.Next
		}
		for _, r := range page.Records {
			if err := t.printRecord(out, r); err != nil {
				return err
			}
		}
		if !page.More && (!follow || !await.Sleep(ctx, auditPoll)) {
			return nil
		}
	}
}

func (t *target) printRecord(out io.Writer, r control.AuditRecord) error {
	if t.json {
		return json.NewEncoder(out).Encode(r)
	}
	_, err := fmt.Fprintf(out, "%s  %-16s  %-16s  %s\n", r.When.UTC().Format(time.RFC3339), cmp.Or(r.User, "key "+
		r.Who[:min(len(r.Who), 12)]), r.What, r.Name)
	return err
}
