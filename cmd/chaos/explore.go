package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/unibus/unibus/cmd/internal/buildinfo"
	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/explore"
	"github.com/unibus/unibus/scenarios/runner"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/spelling"
)

// exploreFlags are common to the commands that use exact simulated runs.
type exploreFlags struct {
	target  explore.Target
	shard   string
	opts    explore.Options
	out     string
	corpus  string
	against string
	json    bool
}

const checkUsage = "run 'chaos check' at the end of each run, and compare it with the claims"

func exploreCmd() *cobra.Command {
	f := &exploreFlags{}
	plain, optional := explore.Workloads(cluster.NATSServer)
	all, _ := explore.Workloads(engine.DefaultKind)
	all = slices.DeleteFunc(all, func(name string) bool { return slices.Contains(plain, name) })
	verbs, named := explore.Verbs()
	cmd := &cobra.Command{
		Use: "explore", Short: "Search for unknown faults: random faults on simulated clusters, each run exact",
		Args: cobra.NoArgs,
		Long: `explore runs random faults on simulated clusters, each with its own topology, settings, workloads
and features. It continues from clusters and moments at which a run reached something new.
For each cause of a failed claim it writes a finding: a small file that repeats the run exactly.
OUT/exploration.json has the totals, and the functions that no run has reached.

` + titled("Workloads:", plain) + titled("  with membershipd:", all) + titled("  only when named:", optional) +
			titled("Faults and actions:", verbs) + titled("  only when named:", named) +
			titled("  with an app:", explore.AppVerbs()) +
			titled("Topologies:", explore.Topologies()) + titled("Settings:", explore.Settings()) +
			titled("Features:", explore.Features()) + `
It needs neither Docker nor privileges. Exit codes: 0 no finding or only known bugs, 1 findings,
2 bad input, 3 no run has ended, every run was inconclusive, or --against could not decide.`,
		Example: `  chaos explore --for 10m
  chaos explore --for 10m --sut nats-server@v2.10.22
  chaos explore --for 10m --sut ../nats-server  your own clone, with its uncommitted changes
  chaos explore --sut ../nats-server --against nats-server@v2.15.3   exit code 1 means your change
  chaos explore -f chaos.yaml                   your configuration, streams and Go application
  chaos explore --faults kill,pause,partition   leave out what you know to fail
  chaos explore --faults kill,edit-stream,purge operator actions, too
  chaos explore --features purge,max_msgs       only these features of JetStream
  chaos explore --nodes 5                       a larger cluster
  chaos explore --workloads key-value --faults-for 20s    one feature, with longer outages
  chaos explore --for 1h --shard 2/4            one of four jobs; 'chaos merge' joins them
  chaos replay findings/stream-intact-acked-missing.json   the same run again, with logs and a report
  chaos run -f findings/stream-intact-acked-missing.json   the same plan on containers: is it real?
  chaos shrink findings/stream-intact-acked-missing.json   the few requests and faults that it needs
  chaos why findings/stream-intact-acked-missing.json      when the failure became likely`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if f.opts.Runs > 0 && !cmd.Flags().Changed("for") {
				f.opts.For = 0
			}
			return f.explore(cmd.Context(), cmd.OutOrStdout())
		},
	}
	fl := cmd.Flags()
	fl.StringVar(&f.target.Build, "sut", string(engine.DefaultKind),
		"`build` under test: membershipd, nats-server@VERSION, or a folder with the source of one")
	fl.StringVar(&f.against, "against", "",
		"baseline `build`: only failures that it lacks are findings; with -f it replaces the file's server")
	fl.StringVar(&f.target.Sync, "sync", "", "when the nodes sync writes: always, or every `duration`")
	fl.Var(&f.target.FileSystem, "file-system", fileSystemUsage)
	fl.StringVarP(&f.target.Experiment, "file", "f", "",
		"`experiment` whose cluster, streams, test clients and Go applications are used")
	fl.IntVar(&f.target.Nodes, "nodes", 0, "`number` of nodes, 1 to 9, in place of --topologies; membershipd needs 3")
	fl.StringSliceVar(&f.opts.Workloads, "workloads", nil, "`names` of workloads, comma separated; see above")
	fl.StringSliceVar(&f.opts.Features, "features", nil,
		"`names` of the features that the workload jetstream uses (default: each cluster draws some)")
	fl.StringSliceVar(&f.opts.Topologies, "topologies", nil, "`names` of those that clusters draw; see above")
	fl.StringSliceVar(&f.opts.Settings, "settings", nil,
		"`names` of settings of nats-server, or "+explore.NoSettings+" (default: each cluster draws some)")
	for _, inFile := range []string{"sut", "sync", "file-system", "nodes", "workloads", "features", "topologies",
		"settings"} {
		cmd.MarkFlagsMutuallyExclusive("file", inFile)
	}
	cmd.MarkFlagsMutuallyExclusive("nodes", "topologies")
	fl.Var(spelling.Flag(&f.opts.FaultsFor, 0), "faults-for",
		"virtual `time` of the faults in each run (default 5s, and up to 30s in some clusters)")
	fl.StringSliceVar(&f.opts.Stages, "stages", nil,
		"`when` the faults begin, comma separated: "+strings.Join(explore.Stages(), ", ")+" (default all)")
	fl.IntVar(&f.opts.Findings, "findings", 0, "end after this `number` of findings; 0 for no limit")
	fl.BoolVar(&f.opts.AllNew, "all-new", false, "do not recognise known bugs: they are findings like any other")
	fl.BoolVar(&f.target.Checkup, "check", false, checkUsage)
	fl.BoolVar(&f.json, "json", false, "print only the totals, as JSON")
	fl.Uint64Var(&f.opts.Seed, "seed", 1, "seed of the first run; the next ones follow")
	fl.Var(spelling.Flag(&f.opts.For, 10*time.Minute), "for", "`duration` of the search; 0 for no limit")
	fl.IntVar(&f.opts.Runs, "runs", 0, "`number` of runs, in place of the default of --for; 0 for no limit")
	fl.IntVar(&f.opts.Stale, "stale", 0, "end after this `number` of runs without anything new; 0 for no such limit")
	fl.StringSliceVar(&f.opts.Verbs, "faults", nil, "`kinds` of faults and operator actions, comma separated; see above")
	fl.StringVar(&f.shard, "shard", "", "only every n-th seed, such as 2/4; /4 takes the `part` from JOB_COMPLETION_INDEX")
	fl.IntVar(&f.opts.Workers, "procs", runtime.GOMAXPROCS(0), "runs at the same time")
	fl.StringVar(&f.out, "out", "findings", "`directory` for findings")
	fl.StringVar(&f.corpus, "corpus", "",
		"`file` that lets the next exploration go on where this one ends, or none (default OUT/"+explore.CorpusFile+")")
	return cmd
}

// titled is a paragraph of names behind a title.
func titled(title string, names []string) string {
	const indent, width = 22, 100
	text, line := "", fmt.Sprintf("%-*s", indent-1, title)
	for _, word := range strings.Fields(strings.Join(names, ", ")) {
		if len(line)+1+len(word) > width {
			text, line = text+line+"\n", strings.Repeat(" ", indent-1)
		}
		line += " " + word
	}
	return text + line + "\n"
}

func (f *exploreFlags) explore(ctx context.Context, stdout io.Writer) error {
	sh, err := runner.ParseShard(f.shard, os.Getenv)
	if err := cmp.Or(err, f.opts.Check(), f.target.Check()); err != nil {
		return err
	}
	out := stdout
	if f.json {
		out = io.Discard
	}
	for _, note := range f.opts.Notes() {
		_, _ = fmt.Fprintln(out, "note:", note)
	}
	setup, err := prepare(ctx, f.target, out)
	if err == nil && f.against != "" {
		setup, err = setup.Against(ctx, f.against, out)
	}
	if err != nil {
		return err
	}
	last := time.Now()
	if f.corpus != "none" {
		f.opts.Corpus = cmp.Or(f.corpus, filepath.Join(f.out, explore.CorpusFile))
	}
	f.opts.Shard, f.opts.Shards = sh.Index, sh.Count
	f.opts.Report = func(s explore.Summary) {
		if time.Since(last) >= 5*time.Second {
			last = time.Now()
			_, _ = fmt.Fprintln(out, s)
		}
	}
	saved := &findings{dir: f.out, out: out}
	f.opts.Found = saved.save
	s, err := explore.Explore(ctx, setup, f.opts)
	saved.nameFiles(s)
	if err == nil && f.json {
		err = printJSON(stdout, s)
	}
	if err != nil {
		return err
	}
	return saveSummary(out, f.out, s)
}

func prepare(ctx context.Context, t explore.Target, out io.Writer) (explore.Setup, error) {
	s, err := explore.Prepare(ctx, t, out)
	s.Harness = runner.Harness(buildinfo.Version(version))
	return s, err
}

// prepareFor builds the target of a finding, and says if its application has changed.
func prepareFor(ctx context.Context, f explore.Finding, out io.Writer) (explore.Setup, error) {
	s, err := prepare(ctx, f.Target, out)
	if note := s.AppChange(f); err == nil && note != "" {
		_, _ = fmt.Fprintln(out, "note:", note)
	}
	return s, err
}

func replayCmd() *cobra.Command {
	var log, sut string
	var out explore.Output
	runs, check := 0, false
	cmd := &cobra.Command{
		Use: "replay FINDING", Short: "Repeat the run of a finding exactly, with logs and a report", Args: cobra.ExactArgs(1),
		Long: `replay repeats the run of a finding of 'chaos explore'. Another chaos, build or Go release
makes another run. If that does not fail in the same way, replay tries the same faults with other
random events, up to 40 times, and says which run it shows. --runs counts how many such runs fail.

Exit codes: 0 it fails again with the same cause, 3 it does not.`,
		Example: `  chaos replay findings/stream-intact-acked-missing.json --log nodes.log --out proofs
  chaos replay findings/stream-intact-acked-missing.json --log nodes.log --traffic
  chaos replay findings/stream-intact-acked-missing.json --runs 20 --sut ../nats-server`,
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			if out.Traffic && log == "" {
				return errors.New("--traffic needs --log FILE")
			}
			f, err := explore.ReadFinding(args[0])
			if err != nil {
				return err
			}
			if sut != "" {
				if f.Experiment != "" {
					return fmt.Errorf("--sut: the build of this finding is the 'server' in %s; change it there", f.Experiment)
				}
				f.Build, f.Mutant = sut, ""
			}
			f.Checkup = f.Checkup || check
			setup, err := prepareFor(cmd.Context(), f, cmd.OutOrStdout())
			if err != nil {
				return err
			}
			if runs > 0 {
				return replayOften(cmd.Context(), setup, f, runs, cmd.OutOrStdout())
			}
			recorded := f
			f, gone := renew(cmd.Context(), setup, f, cmd.OutOrStdout())
			// A run that no longer fails still has a log and a report.
			if gone != nil && (!errors.Is(gone, explore.ErrPasses) || log == "" && out.Dir == "") {
				return gone
			}
			if log != "" {
				file, err := os.Create(log)
				if err != nil {
					return err
				}
				defer func() { err = errors.Join(err, file.Close()) }()
				out.Log = file
			}
			printFinding(cmd.OutOrStdout(), f)
			res, err := explore.Replay(cmd.Context(), setup, f, out)
			if err != nil && !errors.Is(err, explore.ErrPasses) {
				return err
			}
			printFailures(cmd.OutOrStdout(), setup, res)
			if gone != nil {
				return gone
			}
			return replayed(cmd.OutOrStdout(), recorded, res)
		},
	}
	cmd.Flags().StringVar(&out.Dir, "out", "", "`directory` for a bundle with a report")
	cmd.Flags().StringVar(&sut, "sut", "", "another `build` than that of the finding")
	cmd.Flags().StringVar(&log, "log", "", "`file` for the output of all nodes and applications")
	cmd.Flags().BoolVar(&out.Traffic, "traffic", false, "also write all that nodes and clients send each other to --log")
	cmd.Flags().BoolVar(&check, "check", false, checkUsage)
	cmd.Flags().IntVar(&runs, "runs", 0,
		"`number` of runs with the same faults and other random events, instead of the same run")
	return cmd
}

func replayOften(ctx context.Context, s explore.Setup, f explore.Finding, runs int, out io.Writer) error {
	printFinding(out, f)
	sum := explore.Summary{Target: s.Target}
	same := false
	for res, err := range explore.Variations(ctx, s, f.Run, runs) {
		if err != nil {
			return err
		}
		sum.Count(res)
		same = same || res.Same(f) != nil
	}
	printCounts(out, sum)
	switch others := sum.Failed[f.Name()]; {
	case same:
		return nil
	case others > 0:
		return reports.StatusInconclusive.Errorf("none of %d runs fails in the same way, but %d fail the same claim "+
			"with another cause", runs, others)
	}
	return reports.StatusInconclusive.Errorf("none of %d runs fails in the same way", runs)
}

// renewRuns is how many runs may show the failure of a finding whose own run does not.
const renewRuns = 40

// renew replaces the run of such a finding, and says so.
func renew(ctx context.Context, s explore.Setup, f explore.Finding, out io.Writer) (explore.Finding, error) {
	f, err := explore.Renew(ctx, s, f, renewRuns, out)
	if errors.Is(err, explore.ErrPasses) {
		err = reports.StatusInconclusive.Errorf("%w", err)
	}
	return f, err
}

func replayed(out io.Writer, f explore.Finding, res explore.Result) error {
	if res.Same(f) == nil {
		return reports.StatusInconclusive.Errorf("%w when it is repeated", explore.ErrPasses)
	}
	same := "the run is the same, byte for byte"
	if res.Hash != f.Hash {
		same = "the run differs from the recorded one, and fails in the same way"
	}
	_, err := fmt.Fprintf(out, "%s (%s)\n", same, res.Hash)
	return err
}

// shrinkFinding writes the smallest run beside the finding.
func shrinkFinding(ctx context.Context, path string, out io.Writer) error {
	f, err := explore.ReadFinding(path)
	if err != nil {
		return err
	}
	setup, err := prepareFor(ctx, f, out)
	if err != nil {
		return err
	}
	if f, err = renew(ctx, setup, f, out); err != nil {
		return err
	}
	var last string
	small, err := explore.Shrink(ctx, setup, f, func(tries int, left explore.Run) {
		if size := left.Size(); size != last || tries%100 == 0 {
			last = size
			_, _ = fmt.Fprintf(out, "try %d: %s are left\n", tries, size)
		}
	})
	if errors.Is(err, explore.ErrPasses) {
		return reports.StatusInconclusive.Errorf("%w", err)
	}
	if err != nil && ctx.Err() == nil { // after Ctrl-C the smallest run so far is written
		return err
	}
	to := strings.TrimSuffix(path, ".json") + ".small.json"
	printFinding(out, small)
	printOutcome(out, small)
	_, _ = fmt.Fprintln(out, "written to "+to)
	return cmp.Or(small.Write(to), err)
}

func whyCmd() *cobra.Command {
	moments, branches := 8, 8
	cmd := &cobra.Command{
		Use: "why FINDING", Short: "Show when the failure of a finding became likely", Args: cobra.ExactArgs(1),
		Long: `why stops the failing run at several moments. From each it continues many times with the same
faults and other random events. Where the share of failing runs jumps, something happened that
made the failure likely.`,
		Example: "  chaos why findings/stream-intact-acked-missing.json --moments 16 --branches 20",
		RunE: func(cmd *cobra.Command, args []string) error {
			f, err := explore.ReadFinding(args[0])
			if err != nil {
				return err
			}
			if moments < 1 || branches < 1 {
				return errors.New("--moments and --branches must be at least 1")
			}
			out := cmd.OutOrStdout()
			setup, err := prepareFor(cmd.Context(), f, out)
			if err != nil {
				return err
			}
			if f, err = renew(cmd.Context(), setup, f, out); err != nil {
				return err
			}
			err = explore.Why(cmd.Context(), setup, f, moments, branches, func(c explore.Chance) {
				_, _ = fmt.Fprintf(out, "%8v  %3d %% fail  %s\n", c.At, 100*c.Failed/c.Runs, strings.Join(c.Since, "; "))
			})
			if errors.Is(err, explore.ErrPasses) {
				return reports.StatusInconclusive.Errorf("%w", err)
			}
			return err
		},
	}
	cmd.Flags().IntVar(&moments, "moments", moments, "`number` of moments")
	cmd.Flags().IntVar(&branches, "branches", branches, "`number` of runs from each")
	return cmd
}
