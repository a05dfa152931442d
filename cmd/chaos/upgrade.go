package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/unibus/unibus/scenarios/runner"
	"github.com/unibus/unibus/scenarios/upgrade"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/launch"
	"github.com/unibus/unibus/sut/cluster/natsconf"
	"github.com/unibus/unibus/sut/cluster/process"
	"github.com/unibus/unibus/sut/cluster/program"
)

// upgradeFlags is what 'chaos upgrade' takes.
type upgradeFlags struct {
	runner.Options

	from, to, config, account, creds string
	stores, servers                  []string
}

func upgradeCmd() *cobra.Command {
	f := &upgradeFlags{Options: *newOptions()}
	cmd := &cobra.Command{
		Use: "upgrade --from VERSION --to VERSION", Args: cobra.NoArgs,
		Short: "Test a rolling upgrade and downgrade of nats-server on a copy of your store",
		Long: `upgrade starts a nats-server cluster as child processes, and upgrades one node at a time while clients
use the cluster. It then downgrades the nodes in the same way. The test passes if no acknowledged
write is lost, writes continue, and all replicas agree.

With --store, the cluster starts from a copy of your own store, and none of that data may be lost.
Your files are only read. Give the store of one server or of every server, taken from a stopped server
or from a backup. Give the servers' names in --servers, because Raft identifies servers by name.

nats-server supports a downgrade by one patch release. The outcome of any other downgrade is
reported, but does not affect the result.

Exit codes: 0 pass, 1 fail, 2 bad input, 3 inconclusive.`,
		Example: `  chaos upgrade --from v2.10.26 --to v2.15.3
  chaos upgrade --from v2.10.26 --to v2.15.3 --config nats.conf --store /var/lib/nats
  chaos upgrade --from v2.14.9 --to v2.15.3 --servers a,b,c --store backup/a,backup/b,backup/c`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			f.Seeded = cmd.Flags().Changed("seed")
			return f.run(cmd.Context(), cmd.OutOrStdout())
		},
	}
	fl := cmd.Flags()
	fl.StringVar(&f.from, "from", "",
		"nats-server to upgrade from: a release, a commit, a binary, or a folder with a fork")
	fl.StringVar(&f.to, "to", "", "nats-server to upgrade to, in the same forms as --from")
	fl.StringSliceVar(&f.stores, "store", nil, "store_dir of one server, or of every server in the order of --servers")
	fl.StringSliceVar(&f.servers, "servers", nil, "names of the servers that wrote the stores (default n1,n2,n3)")
	fl.StringVar(&f.config, "config", "", "your nats-server configuration file, which chaos adapts for the test")
	fl.StringVar(&f.account, "account", "", "account of the test clients, if the configuration has several with JetStream")
	fl.StringVar(&f.creds, "creds", "",
		"credentials of the test clients, if the configuration uses JWT accounts")
	fl.StringVar(&f.Out, "out", "proofs", "folder for the report")
	fl.Uint64Var(&f.Seed, "seed", 0, "seed of payloads (default a new one)")
	fl.BoolVar(&f.JSON, "json", false, "print progress and the result as JSON lines")
	for _, name := range []string{"from", "to"} {
		if err := cmd.MarkFlagRequired(name); err != nil {
			panic(err) // the flags are defined above
		}
	}
	return cmd
}

func (f *upgradeFlags) run(ctx context.Context, out io.Writer) error {
	f.Backend, f.Procs = process.Name, 1
	dir, err := runner.NewScratch()
	if err != nil {
		return err
	}
	defer dir.Close()
	o := upgrade.RoundTrip{From: f.from, To: f.to, Size: 3, Scratch: dir.Path, Command: f.command(),
		Downgradable: program.Downgradable(f.to, f.from)}
	if err := o.UseStores(f.stores, f.servers); err != nil {
		return err
	}
	var notes []string
	if f.config != "" {
		if o.Config, notes, err = f.readConfig(ctx); err != nil {
			return err
		}
	}
	if !o.Downgradable {
		notes = append(notes, fmt.Sprintf("nats-server does not support the downgrade from %s to %s: its outcome is "+
			"reported, but does not affect the result", f.to, f.from))
	}
	return runner.RunExperiment(ctx, &f.Options, out,
		runner.Experiment{Scenario: o.Scenario(), Server: f.to, Previous: f.from, Notes: notes})
}

// readConfig refuses a file that either server refuses.
func (f *upgradeFlags) readConfig(ctx context.Context) (c *cluster.ServerConfig, notes []string, err error) {
	for _, server := range []string{f.to, f.from} {
		source := natsconf.Source{File: f.config, Account: f.account, Credentials: f.creds, Server: server}
		if c, notes, err = source.Read(); err != nil {
			return nil, nil, err
		}
		c.Resolver = nil // the accounts stay in a memory resolver
		if err := launch.AskServers(ctx, cluster.Spec{Config: c}, server, os.Stderr); err != nil {
			return nil, nil, err
		}
	}
	return c, notes, nil
}

func (f *upgradeFlags) command() string {
	c := fmt.Sprintf("chaos upgrade --from %s --to %s", f.from, f.to)
	for _, x := range []struct{ name, value string }{{"config", f.config}, {"account", f.account}, {"creds", f.creds},
		{"servers", strings.Join(f.servers, ",")}, {"store", strings.Join(f.stores, ",")}} {
		if x.value != "" {
			c += " --" + x.name + " " + x.value
		}
	}
	return c
}
