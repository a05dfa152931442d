// Command chaos tests a cluster of membershipd, or of plain nats-server, under faults, and writes
// proofs that others can check again.
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/unibus/unibus/cmd/internal/buildinfo"
	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/scenarios"
)

// version is set by the linker in releases.
var version string

func main() {
	// The first signal cancels: scenarios stop, clusters are removed, evidence is kept. A second one
	// ends at once; 'chaos sweep' then cleans up.
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	go func() {
		<-ctx.Done()
		<-time.After(time.Second) // timeout(1) sends its signal twice at once
		stop()
	}()
	os.Exit(run(ctx, os.Args[1:]))
}

// run executes the command line and returns the exit code.
func run(ctx context.Context, args []string) int {
	root := rootCmd() //nolint:contextcheck // cobra hands the context to each command
	root.SetArgs(args)
	err := root.ExecuteContext(ctx)
	if err != nil && err.Error() != "" {
		fmt.Fprintln(os.Stderr, "chaos: "+reports.Printable(oneLine(err.Error())))
	}
	return exitCode(err)
}

// oneLine joins the lines of joined errors.
func oneLine(s string) string {
	var parts []string
	for line := range strings.Lines(s) {
		if line = strings.TrimSpace(line); line != "" {
			parts = append(parts, line)
		}
	}
	return strings.Join(parts, "; ")
}

// flagError explains which values a flag accepts.
func flagError(_ *cobra.Command, err error) error {
	var bad *pflag.InvalidValueError
	if !errors.As(err, &bad) {
		return err
	}
	wants := map[string]string{
		"uint64": "a whole number from 0 to 18446744073709551615", "int": "a whole number", "bool": "true or false",
		"duration": "a duration such as 2m",
	}[bad.GetFlag().Value.Type()]
	if wants == "" {
		return err
	}
	return fmt.Errorf("--%s %q is not %s", bad.GetFlag().Name, bad.GetValue(), wants)
}

func rootCmd() *cobra.Command {
	root := &cobra.Command{
		Use:   "chaos",
		Short: "Test a three-node cluster under faults, and prove what it survives",
		Long: `chaos starts three-node clusters in containers (or on simulated machines where there is no Docker),
breaks them on purpose, records what every client saw, judges the record, and writes a proof
that anyone can check again from the evidence alone.

Exit codes: 0 pass, 1 fail, 2 bad input or a proof that does not hold, 3 inconclusive or not
run.`,
		Example: `  chaos check nats://192.0.2.1:4222          what will hurt your own cluster; changes nothing
  chaos run                                  every scenario but the nightly ones, see 'chaos list'
  chaos run node-kill --seed 7               one of them
  chaos run --sut nats-server@v2.15.3        the same faults on plain nats-server
  chaos init; chaos run -f chaos.yaml        what your own cluster survives
  chaos verify proofs/node-kill              check a proof again
  chaos gate proofs                          pass or stop a deploy
  chaos doctor                               what this machine can do`,
		SilenceUsage: true, SilenceErrors: true, DisableSuggestions: true,
	}
	root.SetFlagErrorFunc(flagError)
	addGroups(root)
	addFormerNames(root)
	buildinfo.AddVersion(root, version)
	return root
}

// addGroups adds the commands as the help groups them.
func addGroups(root *cobra.Command) {
	for _, g := range []struct {
		title    string
		commands []*cobra.Command
	}{
		{"Look at your cluster:", []*cobra.Command{
			checkCmd(),
			storeCmd(),
		}},
		{"Break clusters:", []*cobra.Command{
			runCmd(),
			initCmd(),
			matrixCmd(),
			upgradeCmd(),
			bisectCmd(),
			compareCmd(),
			soakCmd(),
			shrinkCmd(),
			listCmd(),
			coverageCmd(),
			doctorCmd(),
			sweepCmd(),
		}},
		{"Search for unknown faults:", []*cobra.Command{
			exploreCmd(),
			replayCmd(),
			whyCmd(),
		}},
		{"Use proofs:", []*cobra.Command{
			verifyCmd(),
			reportCmd(),
			exportCmd(),
			mergeCmd(),
			gateCmd(scenarios.Expected),
			keygenCmd(),
			signCmd(),
			admitCmd(),
		}},
		{"Test the harness:", []*cobra.Command{
			trackRecordCmd(),
			mutantsCmd(),
			faultsCmd(),
			benchCmd(),
		}},
	} {
		root.AddGroup(&cobra.Group{ID: g.title, Title: g.title})
		for _, c := range g.commands {
			c.GroupID = g.title
			root.AddCommand(c)
		}
	}
}
