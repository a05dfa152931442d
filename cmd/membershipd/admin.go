package main

import (
	"context"
	"fmt"
	"strings"

	"github.com/dustin/go-humanize/english"
	"github.com/spf13/cobra"

	"github.com/unibus/unibus/sut/membershipd/control"
)

func newSetting(getenv func(string) string) *cobra.Command {
	t := &target{}
	return newGroup("setting", "Read and write cluster-wide settings", "", t, newPut(t, getenv), newGet(t, getenv),
		newList(t, getenv))
}

func newPut(t *target, getenv func(string) string) *cobra.Command {
	var expect int64
	c := &cobra.Command{
		Use: "put NAME VALUE", Short: "Write a setting", Args: exactly(2),
		Long: `Write a setting. If the error says "unknown", the write may still succeed: read the setting
before you try again.`,
		Example: "  membershipd setting put motd hello --nkey-file admin.nk\n" +
			"  membershipd setting put motd hello --expect 0 --nkey-file admin.nk   # only if it does not exist",
		RunE: func(c *cobra.Command, args []string) error {
			return t.call(c, getenv, func(ctx context.Context, client *control.Client) error {
				var want *uint64
				if c.Flags().Changed("expect") {
					rev := uint64(max(expect, 0))
					want = &rev
				}
				rev, err := client.Put(ctx, args[0], args[1], want)
				if err != nil {
					return err
				}
				return t.print(c, control.PutResponse{Revision: rev}, fmt.Sprintf("%s is now at revision %d", args[0], rev))
			})
		},
	}
	c.Flags().Int64Var(&expect, "expect", 0,
		"write only if the setting is at this `revision`; 0 to write only if it does not exist")
	c.PreRunE = func(*cobra.Command, []string) error {
		if expect < 0 {
			return fmt.Errorf("--expect %d: want 0 or a revision", expect)
		}
		return nil
	}
	return c
}

func newGet(t *target, getenv func(string) string) *cobra.Command {
	return &cobra.Command{
		Use: "get NAME", Short: "Read a setting", Args: exactly(1),
		Example: "  membershipd setting get motd --nkey-file admin.nk",
		RunE: func(c *cobra.Command, args []string) error {
			return t.call(c, getenv, func(ctx context.Context, client *control.Client) error {
				s, err := client.Get(ctx, args[0])
				if err != nil {
					return err
				}
				return t.print(c, s, s.Value)
			})
		},
	}
}

func newList(t *target, getenv func(string) string) *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "Read all settings", Args: cobra.NoArgs,
		Example: "  membershipd setting list --nkey-file admin.nk --json",
		RunE: func(c *cobra.Command, _ []string) error {
			return t.call(c, getenv, func(ctx context.Context, client *control.Client) error {
				all, err := client.List(ctx)
				if err != nil {
					return err
				}
				var lines []string
				for _, s := range all {
					lines = append(lines, fmt.Sprintf("%s = %s (revision %d)", s.Name, s.Value, s.Revision))
				}
				return t.print(c, control.ListResponse{Settings: all}, strings.Join(lines, "\n"))
			})
		},
	}
}

func newScale(getenv func(string) string) *cobra.Command {
	var t target
	var replicas int
	c := &cobra.Command{
		Use: "scale --replicas N", Short: "Add replicas to the control plane's buckets", Args: cobra.NoArgs,
		Long: `Set the number of replicas of the control plane's buckets, which hold users, roles, rooms and
settings. The cluster then adds the replicas in place and keeps the data. "membershipd status" shows
when the new replicas are current. The number of replicas is never reduced.`,
		Example: "  membershipd scale --replicas 3 --nkey-file admin.nk",
		RunE: func(c *cobra.Command, _ []string) error {
			if !c.Flags().Changed("replicas") {
				return fmt.Errorf("--replicas is required")
			}
			return t.call(c, getenv, func(ctx context.Context, client *control.Client) error {
				n, err := client.Scale(ctx, replicas)
				if err != nil {
					return err
				}
				return t.print(c, control.ScaleRequest{Replicas: n},
					fmt.Sprintf("the control plane's target is now %s", english.Plural(n, "replica", "")))
			})
		},
	}
	t.flags(c)
	c.Flags().IntVar(&replicas, "replicas", 0, "number of replicas: 1, 3 or 5")
	return c
}
