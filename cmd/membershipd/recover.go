package main

import (
	"errors"
	"fmt"
	"io"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/dustin/go-humanize/english"
	"github.com/spf13/cobra"

	"github.com/unibus/unibus/sut/membershipd"
)

func newRecover(getenv func(string) string) *cobra.Command {
	cfg := membershipd.DefaultConfig()
	var routes, config string
	var yes, asJSON bool
	c := &cobra.Command{
		Use: "recover", Short: "Recover from one surviving node after the others are permanently lost", Args: cobra.NoArgs,
		Long: `Recover from one surviving node after the others are permanently lost. Run this on the surviving
host, with its daemon stopped. The node becomes a single-node cluster, to which you can add nodes.

Without --yes, the command only shows which messages the node has and which streams are lost. It
refuses to run while another node answers. It never modifies the current store. Instead it works on a
copy in the data directory, which needs as much free space as the store, and --yes swaps the copy with
the store. The data directory itself is not moved, so it can be a mount point or a symlink.

If a backup has more data than the surviving node, restore the backup instead.`,
		Example: "  systemctl stop membershipd\n" +
			"  env $(grep ^UNIBUS_ /etc/unibus/membershipd.env) membershipd recover\n" +
			"  membershipd recover --data-dir /var/lib/unibus/data --routes n1:6222,n2:6222,n3:6222 --yes",
		RunE: func(c *cobra.Command, _ []string) error {
			if err := fillFromEnv(c.Flags(), getenv); err != nil {
				return err
			}
			cfg.Routes = membershipd.ParseRoutes(routes)
			if config != "" {
				if err := cfg.ReadSettings(config, c.Flags().Changed); err != nil {
					return err
				}
			}
			if cfg.DataDir == "" || len(cfg.Routes) == 0 {
				return fmt.Errorf("--data-dir and --routes are required: use the same values as for the node's \"serve\"")
			}
			embedded, err := membershipd.DescribeServer(cfg.DisableWorkaround)
			if err != nil {
				return failed(err)
			}
			for _, warning := range serverWarnings(embedded) {
				c.PrintErrln("warning:", warning)
			}
			_, _ = fmt.Fprintln(c.ErrOrStderr(), "looking for other nodes, then copying the store ...") // only the result counts
			r, err := membershipd.Recover(c.Context(), cfg)
			if err != nil {
				return failed(err)
			}
			if !asJSON {
				err = printRecovery(c.OutOrStdout(), r)
			}
			end, text := r.Discard, recoveryPlan
			if yes && err == nil {
				end, text = r.Use, recoveryDone
			}
			if err := errors.Join(err, end()); err != nil {
				return failed(err)
			}
			if asJSON {
				return printJSON(c.OutOrStdout(), r)
			}
			_, err = fmt.Fprint(c.OutOrStdout(), strings.NewReplacer("NODE", r.Node, "KEPT", r.Kept).Replace(text))
			return err
		},
	}
	c.Flags().StringVar(&cfg.DataDir, "data-dir", "", "the node's data `directory`")
	c.Flags().StringVar(&routes, "routes", "", "route addresses of all nodes, as `host:port,...`")
	c.Flags().StringVarP(&config, "config", "c", "", "`file` with the node's settings; required for an encrypted store")
	c.Flags().BoolVar(&yes, "yes", false, "perform the recovery, instead of only showing what it would do")
	c.Flags().BoolVar(&asJSON, "json", false, "print JSON")
	addServerFlags(c.Flags(), &cfg)
	return c
}

const recoveryPlan = "Nothing was changed. If the other nodes are gone for good, rerun the command with --yes.\n"

const recoveryDone = `
NODE is now a single-node cluster. Start its daemon, then add nodes. Never start a lost node again
with its old data. The previous store is kept in
KEPT
`

// printRecovery prints what the node has, and what is lost.
func printRecovery(out io.Writer, r *membershipd.Recovery) error {
	rows := []string{"STREAM\tMESSAGES\tLAST MESSAGE"}
	access := membershipd.RecoveredStream{Name: "(users, roles, rooms)"}
	for _, s := range r.Streams {
		switch {
		case s.Account == membershipd.AccountBus:
			rows = append(rows, recoveredRow(s))
		case membershipd.IsAuditedBucket(strings.TrimPrefix(s.Name, "KV_")):
			access.Lost = access.Lost || s.Lost
			access.Messages += s.Messages
			if s.LastTime.After(access.LastTime) {
				access.LastTime = s.LastTime
			}
		}
	}
	_, err := fmt.Fprintf(out, "%s was one of %s. Its store has:\n\n", r.Node, english.Plural(r.Members, "node", ""))
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	for _, row := range append(rows, recoveredRow(access)) {
		_, failed := fmt.Fprintln(w, row)
		err = errors.Join(err, failed)
	}
	_, failed := fmt.Fprintln(w, "\nAnything that only the other nodes had, such as later messages, is lost.")
	return errors.Join(err, failed, w.Flush())
}

func recoveredRow(s membershipd.RecoveredStream) string {
	switch {
	case s.Lost:
		return s.Name + "\tLOST\tonly the lost nodes had a replica"
	case s.LastTime.IsZero():
		return s.Name + "\t0\t-"
	}
	return fmt.Sprintf("%s\t%d\t%s", s.Name, s.Messages, s.LastTime.UTC().Format(time.RFC3339))
}
