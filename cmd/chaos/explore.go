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
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/program"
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

	againstSource string // folder with the source of against; "" if the name is enough to build it
}

const checkUsage = "run 'chaos check' at the end of each run, and compare it with the claims"

func exploreCmd() *cobra.Command {
	f := &exploreFlags{}
	plain, optional := explore.Workloads(cluster.NATSServer)
	all, _ := explore.Workloads(engine.DefaultKind)
	all = slices.DeleteFunc(all, func(name string) bool { return slices.Contains(plain, name) })
	verbs, named := explore.Verbs()
	cmd := &cobra.Command{
		Use: "explore", Short: "Search for bugs with reproducible random faults on simulated clusters",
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
2 bad input, 3 no run has ended, most runs were inconclusive, --against could not decide, or the
search was interrupted before its limit.`,
		Example: `  chaos explore --for 10m
  chaos explore --for 10m --sut nats-server@v2.10.22
  chaos explore --for 10m --sut ../nats-server  your own clone, with its uncommitted changes
  chaos explore --sut ../nats-server --against nats-server@v2.15.3   exit code 1 means your change
  chaos explore --against membershipd@last-release   or membershipd@COMMIT
  chaos explore -f chaos.yaml                   your configuration, streams and Go application
  chaos explore --faults kill,pause,partition   leave out what you know to fail
  chaos explore --faults kill,edit-stream,purge operator actions, too
  chaos explore --features purge,max_msgs       only these features of JetStream
  chaos explore --stages script                 only fixed bugs, with a few things changed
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
		"baseline `build`: findings are the failures that it lacks, and losses on membershipd; with -f it replaces "+
			"the file's server")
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
		"virtual `time` of the faults in each run (default 5s to 7.3s, and up to 30s in some clusters)")
	fl.StringSliceVar(&f.opts.Stages, "stages", nil,
		"`when` the faults begin, comma separated: "+strings.Join(explore.Stages(), ", ")+
			"; script varies the scripts of membershipd's fixed bugs (default all)")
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
	baseline := cmp.Or(f.againstSource, f.against)
	if err := program.CheckHistory(ctx, baseline, program.Options{}); err != nil {
		return fmt.Errorf("--against: %w", err)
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
