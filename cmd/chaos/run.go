package main

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/dustin/go-humanize/english"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/unibus/unibus/cmd/internal/buildinfo"
	"github.com/unibus/unibus/scenarios"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/runner"
	"github.com/unibus/unibus/sut/base/spelling"
)

const fileSystemUsage = "file system model for disk faults: journaled (default), or posix, where a directory entry " +
	"is durable only after an fsync of the directory"

func runCmd() *cobra.Command {
	f, file, server, resume := newOptions(), "", "", false
	policy := "" // of --for-gate
	cmd := &cobra.Command{
		Use: "run [SCENARIO... | FILE]", Short: "Run scenarios on fresh clusters and write their proofs",
		ValidArgsFunction: completeScenarios,
		Long: `run builds the system under test, starts a three-node cluster for each scenario,
injects faults, and checks the claims against what the clients saw. It writes
one proof bundle per scenario, and an index page. It exits 0 only if every claim
passed and every negative control failed as expected. Only one run at a time may
write to --out.

If Docker is available, each node is a pod of three containers. Otherwise the
nodes are simulated: they run in this process, in virtual time, and the same
seed always gives the same run. --backend overrides that choice, and can also
select child processes on 127.0.0.1. The first line of output names the backend
and what it cannot run.

Select scenarios by name or by family (see 'chaos list'), or by any other label
of the Ginkgo suite. "founding" selects the core scenarios, which make a quick
first run. "default" selects what a run without names includes, and "nightly"
selects the scenarios that such a run skips.

A FILE that ends in .yaml or .json is an experiment (see 'chaos init'), a plan
as --dry-run --json prints it, or a finding of 'chaos explore'. --server
replaces its server.`,
		Example: `  chaos run founding
  chaos run
  chaos run node-kill --seed 7
  chaos run --fail-fast
  chaos run --resume                      resume after Ctrl-C or a kill
  chaos run --for-gate                    add what 'chaos gate' would miss
  chaos run lone-node quorum-loss --procs 2
  chaos run --sut nats-server@v2.15.3 --out proofs-plain
  chaos run regressions --regressions ours  the fixed bugs, and your own
  chaos run chaos.yaml                    test your own NATS, see 'chaos init'
  chaos run chaos.yaml --server v2.15.3   the same with another release
  chaos run findings/stream-intact.json   try a simulated finding on containers
  chaos run random-faults --for 10m --seed 7
  chaos run random-faults --for 10m --seed 7 --dry-run
  chaos run --seed 7 --run-id nightly-42 --shard 2/4 --out part-2
  chaos run --sut /usr/bin/membershipd --out proofs`,
		RunE: func(cmd *cobra.Command, args []string) error {
			switch err := fileArgument(cmd, args, f); {
			case err != nil:
				return err
			case resume:
				return resumeRun(cmd, f)
			case cmd.Flags().Changed("for-gate") && file != "":
				return fmt.Errorf("--for-gate runs no file; if that is the policy, write --for-gate=%s", file)
			case cmd.Flags().Changed("for-gate"):
				return runForGate(cmd, f, policy)
			case file != "" && f.Scenarios != "":
				return errors.New("-f cannot be combined with scenario names")
			case file != "":
				f.SUT = server
				return runExperiment(cmd.Context(), file, f, cmd.OutOrStdout(), cmd.ErrOrStderr())
			case server != "":
				return errors.New("--server applies only to a file; for built-in scenarios, use --sut")
			}
			_, err := runner.Run(cmd.Context(), f, cmd.OutOrStdout())
			return err
		},
	}
	cmd.SetUsageFunc(narrowUsage)
	addRunFlags(cmd, f)
	cmd.Flags().StringVar(&f.Shard, "shard", "", "run only this part of the scenarios, such as 2/4; with /4, the part "+
		"comes from JOB_COMPLETION_INDEX or TEST_SHARD_INDEX; see 'chaos merge'")
	cmd.Flags().StringVar(&f.RunID, "run-id", "",
		"ID of the whole run, the same for all shards (default a new ID; with --shard, derived from the seed and the plan)")
	cmd.Flags().BoolVar(&f.DryRun, "dry-run", false,
		"print the plan of each selected scenario for this seed, with targets and times, and run nothing; "+
			"with --json, one line per scenario")
	cmd.Flags().BoolVar(&f.Race, "race", false,
		"build the servers with Go's race detector, and fail on its reports; needs child processes and a C compiler")
	cmd.Flags().StringVar(&f.Regressions, "regressions", "",
		"`folder` of your own findings and experiments; they run after the scenarios, on the same build")
	cmd.Flags().BoolVar(&resume, "resume", false,
		"resume the newest run in --out, or the run given by --run-id; failures are kept")
	cmd.Flags().StringVar(&policy, "for-gate", "", "run only what the gate's `policy` requires and --out lacks for "+
		"this binary, and nothing if the binary has failed")
	cmd.Flags().Lookup("for-gate").NoOptDefVal = builtInPolicy
	cmd.Flags().BoolVar(&f.FailFast, "fail-fast", false, "interrupt the run when a scenario fails")
	cmd.Flags().StringVarP(&file, "file", "f", "", "run this experiment, plan or finding, whatever the name of its file")
	cmd.Flags().StringVar(&server, "server", "", "run the file on this server instead of its own, such as v2.15.3")
	for _, other := range []string{"sut", "previous", "shard", "run-id", "full", "sync", "file-system", "for",
		"allow-quorum-loss", "only-faults", "regressions"} {
		cmd.MarkFlagsMutuallyExclusive("file", other)
	}
	for _, other := range []string{"server", "resume", "shard", "dry-run", "race"} {
		cmd.MarkFlagsMutuallyExclusive("for-gate", other)
	}
	return cmd
}

// builtInPolicy is the value of --for-gate without a file.
const builtInPolicy = "built-in"

func runForGate(cmd *cobra.Command, f *runner.Options, policyFile string) error {
	if policyFile == "" {
		return errors.New("--for-gate= is empty: name a policy file, or leave out the =")
	}
	if policyFile == builtInPolicy {
		policyFile = ""
	}
	policy, _, err := gateFlags{policy: policyFile}.loadPolicy()
	if err != nil {
		return fmt.Errorf("--for-gate: %w", err)
	}
	return runner.RunForGate(cmd.Context(), f, newGate(policy, scenarios.Expected, time.Now()), cmd.OutOrStdout())
}

// resumeRun takes from the run's record what the command line does not give.
func resumeRun(cmd *cobra.Command, f *runner.Options) error {
	given := cmd.Flags().Changed
	if given("file") || given("server") || given("dry-run") {
		return errors.New("--resume takes its plan from --out: leave out the file, --server and --dry-run")
	}
	if !given("sut") {
		f.SUT = ""
	}
	if !given("procs") {
		f.Procs = 0
	}
	_, err := runner.Resume(cmd.Context(), f, cmd.OutOrStdout())
	return err
}

// narrowUsage is the usual usage in 80 columns.
func narrowUsage(c *cobra.Command) error {
	_, err := fmt.Fprintf(c.OutOrStderr(), "Usage:\n  %s\n\nExamples:\n%s\n\nFlags:\n%s", c.UseLine(), c.Example,
		c.Flags().FlagUsagesWrapped(80))
	return err
}

// newOptions returns options that name this program.
func newOptions() *runner.Options { return &runner.Options{Version: buildinfo.Version(version)} }

// addRunFlags adds the flags of all commands that run scenarios.
func addRunFlags(cmd *cobra.Command, f *runner.Options) {
	fl := cmd.Flags()
	fl.StringVar(&f.SUT, "sut", "membershipd",
		"system under test: membershipd, membershipd+VERSION to embed that nats-server version, nats-server@VERSION, or "+
			"the path of a binary or source folder of either")
	fl.Uint64Var(&f.Seed, "seed", 0, "seed of targets, schedules and payloads (default a new one, which is printed)")
	fl.StringVar(&f.Out, "out", "proofs",
		"folder for the proof bundles; bundles of earlier runs move to its subfolder .runs")
	fl.IntVar(&f.Procs, "procs", runner.MachineProcs(),
		"maximum number of clusters to run in parallel; clusters also wait for free CPU, unless UNIBUS_CHAOS_QUEUE is "+
			"set to off or to a number of clusters")
	fl.BoolVar(&f.Full, "full", false,
		"run every combination of cases instead of a sample; if no scenario is named, also run the nightly scenarios")
	fl.StringVar(&f.Backend, "backend", "auto",
		"docker, simulation, process, or auto: docker if it is available, otherwise simulation")
	fl.StringVar(&f.Sync, "sync", "", "sync policy of JetStream: always (default) or an interval such as 2m")
	fl.Var(&f.FileSystem, "file-system", fileSystemUsage)
	fl.BoolVar(&f.Claims, "claims", false,
		"print every claim, even if many scenarios ran or one failed")
	fl.BoolVar(&f.JSON, "json", false, "print progress and the result as JSON lines on standard output")
	addRandomFaults(fl, f)
	fl.StringVar(&f.Previous, "previous", "",
		"binary that upgrade scenarios start from, such as the one in production (default: the last release, "+
			"built from git)")
	cmd.PreRun = func(_ *cobra.Command, args []string) {
		f.Seeded = fl.Changed("seed")
		f.Scenarios = strings.Join(args, ",")
	}
}

// completeScenarios offers the shell the names and families that are not on the command line yet.
func completeScenarios(_ *cobra.Command, given []string, _ string) ([]cobra.Completion, cobra.ShellCompDirective) {
	var names []cobra.Completion
	families := map[string]int{}
	for _, s := range scenarios.All() {
		families[s.Family]++
		if !slices.Contains(given, s.Name) {
			done, _, _ := strings.Cut(s.Doc, ":") // the claims after the colon would not fit
			names = append(names, cobra.CompletionWithDesc(s.Name, done))
		}
	}
	for family, n := range families {
		if !slices.Contains(given, family) && !slices.ContainsFunc(scenarios.All(), func(s engine.Scenario) bool {
			return s.Name == family
		}) {
			names = append(names, cobra.CompletionWithDesc(family, english.Plural(n, "scenario", "")))
		}
	}
	if !slices.Contains(given, "founding") {
		names = append(names, cobra.CompletionWithDesc("founding", "the core scenarios, for a quick first run"))
	}
	slices.Sort(names)
	return names, cobra.ShellCompDirectiveNoFileComp
}

// addRandomFaults adds the flags of the scenario random-faults.
func addRandomFaults(fl *pflag.FlagSet, f *runner.Options) {
	const only = "; only for " + scenarios.RandomFaults
	fl.Var(spelling.Flag(&f.Random.For, 0), "for", "how long random faults are injected (default 1m)"+only)
	fl.BoolVar(&f.Random.AllowQuorumLoss, "allow-quorum-loss", false, "let random faults hit a majority of the nodes"+only)
	fl.IntSliceVar(&f.Random.OnlyFaults, "only-faults", nil,
		"numbers of the faults to inject, from the plan that --dry-run prints (default all)"+only)
}
