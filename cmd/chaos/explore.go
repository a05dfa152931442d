package main

import (
	"cmp"
	"context"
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
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/explore"
	"github.com/unibus/unibus/scenarios/runner"
	"github.com/unibus/unibus/sut/base/spelling"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/program"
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

	againstSource string // folder with the source of against; "" if the name is enough to build it
}

const checkUsage = "run 'chaos check' at the end of each run, and compare its findings with the results of the claims"

func exploreCmd() *cobra.Command {
	f := &exploreFlags{}
	plain, optional := explore.Workloads(cluster.NATSServer)
	all, _ := explore.Workloads(engine.DefaultKind)
	all = slices.DeleteFunc(all, func(name string) bool { return slices.Contains(plain, name) })
	verbs, named := explore.Verbs()
	cmd := &cobra.Command{
		Use: "explore", Short: "Search for bugs with reproducible random faults on simulated clusters",
		Args: cobra.NoArgs,
		Long: `explore searches for bugs by injecting random faults into simulated clusters. Each cluster gets a
random topology, settings, workloads and JetStream features. When a run reaches new server code or a
new state, later runs continue from that point. explore needs neither Docker nor privileges.

Each run checks claims such as "no acknowledged write is lost". For each distinct cause of a failure,
explore writes a finding: a small file from which 'chaos replay' reproduces the run exactly.
OUT/exploration.json has the totals, and lists the server functions that no run has reached.

These are the values of --workloads, --faults, --topologies, --settings and --features:

` + titled("Workloads:", plain) + titled("  with membershipd:", all) + titled("  only when named:", optional) +
			titled("Faults and actions:", verbs) + titled("  only when named:", named) +
			titled("  with an app:", explore.AppVerbs()) +
			titled("Topologies:", explore.Topologies()) + titled("Settings:", explore.Settings()) +
			titled("Features:", explore.Features()) + `
Exit codes:
  0  no findings, or only known bugs
  1  findings; with -f or on membershipd, data loss is a finding even if a known bug causes it
  2  bad input
  3  inconclusive: no run finished, most runs were inconclusive, a failure was too rare to compare
     with --against, or the search was interrupted before its limit`,
		Example: `  chaos explore --for 10m
  chaos explore --for 10m --sut nats-server@v2.10.22
  chaos explore --sut ../nats-server               test your clone, with its uncommitted changes
  chaos explore -f chaos.yaml                      use your configuration, streams and Go application
  chaos explore --faults kill,pause,partition      inject only these faults
  chaos explore --faults kill,edit-stream,purge    mix faults with operator actions
  chaos explore --features purge,max_msgs          use only these JetStream features
  chaos explore --stages script                    run variations of membershipd's fixed bugs
  chaos explore --nodes 5                          use five-node clusters
  chaos explore --for 1h --shard 2/4               run one of four shards; see 'chaos merge'
  chaos explore --workloads key-value --faults-for 20s

  Report only the failures that your change introduced:
  chaos explore --sut ../nats-server --against nats-server@v2.15.3
  chaos explore --against membershipd@last-release

  Investigate a finding:
  chaos replay findings/stream-intact-acked-missing.json   rerun it, with logs and a report
  chaos shrink findings/stream-intact-acked-missing.json   reduce it to the steps that it needs
  chaos run -f findings/stream-intact-acked-missing.json   try the same plan on containers
  chaos why findings/stream-intact-acked-missing.json      show when the failure became likely`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if f.opts.Runs > 0 && !cmd.Flags().Changed("for") {
				f.opts.For = 0
			}
			return f.explore(cmd.Context(), cmd.OutOrStdout())
		},
	}
	fl := cmd.Flags()
	fl.StringVar(&f.target.Build, "sut", string(engine.DefaultKind),
		"`build` under test: membershipd, nats-server@VERSION, or a folder with the source of either")
	fl.StringVar(&f.against, "against", "",
		"baseline `build`: report only failures that are significantly rarer on it, and harm to data on membershipd; "+
			"with -f, the baseline runs in place of the file's server")
	fl.StringVar(&f.target.Sync, "sync", "", "when the nodes sync writes to disk: always, or once per `duration`")
	fl.Var(&f.target.FileSystem, "file-system", fileSystemUsage)
	fl.StringVarP(&f.target.Experiment, "file", "f", "",
		"use the cluster, streams, test clients and Go applications of this `experiment` file")
	fl.IntVar(&f.target.Nodes, "nodes", 0,
		"`number` of nodes, 1 to 9, instead of --topologies; membershipd needs at least 3")
	fl.StringSliceVar(&f.opts.Workloads, "workloads", nil,
		"`names` of the workloads to run, comma separated; see the list above")
	fl.StringSliceVar(&f.opts.Features, "features", nil,
		"`names` of the features that the jetstream workload uses (default: a random set for each cluster)")
	fl.StringSliceVar(&f.opts.Topologies, "topologies", nil, "`names` of the topologies to pick from; see the list above")
	fl.StringSliceVar(&f.opts.Settings, "settings", nil,
		"`names` of the nats-server settings to apply, or "+explore.NoSettings+" (default: a random set for each cluster)")
	for _, inFile := range []string{"sut", "sync", "file-system", "nodes", "workloads", "features", "topologies",
		"settings"} {
		cmd.MarkFlagsMutuallyExclusive("file", inFile)
	}
	cmd.MarkFlagsMutuallyExclusive("nodes", "topologies")
	fl.Var(spelling.Flag(&f.opts.FaultsFor, 0), "faults-for",
		"how long each run injects faults, in virtual `time` (default 5s to 7.3s, and up to 30s in some clusters)")
	fl.StringSliceVar(&f.opts.Stages, "stages", nil,
		"`when` the faults begin, comma separated: "+strings.Join(explore.Stages(), ", ")+
			"; or script, which varies the regression scripts of membershipd's fixed bugs (default all)")
	fl.IntVar(&f.opts.Findings, "findings", 0, "stop after this `number` of findings; 0 for no limit")
	fl.BoolVar(&f.opts.AllNew, "all-new", false, "report known bugs as findings too")
	fl.BoolVar(&f.target.Checkup, "check", false, checkUsage)
	fl.BoolVar(&f.json, "json", false, "print only the totals, as JSON")
	fl.Uint64Var(&f.opts.Seed, "seed", 1, "seed of the first run; later runs count up from it")
	fl.Var(spelling.Flag(&f.opts.For, 10*time.Minute), "for", "`duration` of the search; 0 for no limit")
	fl.IntVar(&f.opts.Runs, "runs", 0,
		"stop after this `number` of runs, with no time limit unless --for is given; 0 for no limit")
	fl.IntVar(&f.opts.Stale, "stale", 0,
		"stop after this `number` of consecutive runs that reach nothing new; 0 for no limit")
	fl.StringSliceVar(&f.opts.Verbs, "faults", nil,
		"`kinds` of faults and operator actions to use, comma separated; see the list above")
	fl.StringVar(&f.shard, "shard", "",
		"run only this `part` of the seeds, such as 2/4; with /4, the part comes from JOB_COMPLETION_INDEX")
	fl.IntVar(&f.opts.Workers, "procs", runtime.GOMAXPROCS(0), "number of runs in parallel")
	fl.StringVar(&f.out, "out", "findings", "`directory` for findings")
	fl.StringVar(&f.corpus, "corpus", "",
		"`file` that saves the search's progress for the next search, or none (default OUT/"+explore.CorpusFile+")")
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
	baseline := cmp.Or(f.againstSource, f.against)
	if err := program.CheckHistory(ctx, baseline, program.Options{}); err != nil {
		return fmt.Errorf("--against: %w", err)
	}
	out := stdout
	if f.json {
		out = io.Discard
	}
	setup, err := prepare(ctx, f.target, out)
	if err == nil && f.against != "" {
		setup, err = setup.Against(ctx, baseline, out)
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
	saved := &findingWriter{dir: f.out, out: out}
	f.opts.Found, f.opts.Example = saved.save, saved.saveExample
	s, err := explore.Explore(ctx, setup, f.opts)
	if f.againstSource != "" {
		s.Against = f.against // each shard has another folder
	}
	saved.addFilesTo(s)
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
