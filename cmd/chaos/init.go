package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/unibus/unibus/cmd/internal/discover"
	"github.com/unibus/unibus/reports/text"
	"github.com/unibus/unibus/scenarios/experiment"
	"github.com/unibus/unibus/scenarios/runner"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/program"
)

// initFlags is what 'chaos init' takes.
type initFlags struct {
	loginFlags
	from         []string
	app          string
	schema, json bool
}

func initCmd() *cobra.Command {
	f := &initFlags{}
	cmd := &cobra.Command{
		Use: "init [FILE]", Short: "Write an experiment for your deployment and application", Args: cobra.MaximumNArgs(1),
		Long: `init writes a file (default chaos.yaml) for 'chaos run', and reports what it did and did not find.
It searches this folder for a Compose file with its applications, Kubernetes manifests, nats-server
configurations, and files with streams, consumers and buckets. If the Compose file builds a
server's image, init builds it with Docker and reads the configuration from the image.

--from names another source: a folder, a file, - for standard input, or the URL of a running
cluster, which is only read. With several sources, the first one that has servers defines the
cluster. The login flags are the same as for 'chaos check'; a password comes from $NATS_PASSWORD.

Exit codes: 0 the file is written, 2 it is not.`,
		Example: `  chaos init; chaos run chaos.yaml
  chaos init --app 'python3 shop.py'
  helm template nats nats/nats -f values.yaml | chaos init --from -
  chaos init --from nats://192.0.2.1:4222 --creds sys.creds
  chaos init --from nats.conf --context prod
  chaos init --schema > chaos.schema.json`,
		RunE: func(cmd *cobra.Command, args []string) error {
			if f.schema {
				return printSchema(cmd)
			}
			return f.writeExperiment(cmd, cmp.Or(cmp.Or(args...), "chaos.yaml"))
		},
	}
	fl := cmd.Flags()
	fl.StringArrayVar(&f.from, "from", nil, "`source` to read instead of the current folder; can be repeated")
	fl.StringVar(&f.app, "app", "",
		"command that starts your application, which must read the cluster's address from NATS_URL")
	fl.BoolVar(&f.schema, "schema", false, "print the JSON schema of the file, for editors")
	fl.BoolVar(&f.json, "json", false, "print JSON")
	f.addTo(fl)
	return cmd
}

func printSchema(cmd *cobra.Command) error {
	b, err := experiment.Schema()
	if err == nil {
		_, err = fmt.Fprintf(cmd.OutOrStdout(), "%s\n", b)
	}
	return err
}

func (f *initFlags) writeExperiment(cmd *cobra.Command, path string) error {
	var images runner.ImageReader
	defer func() {
		if err := images.Close(cmd.Context()); err != nil {
			cmd.PrintErrln("cannot remove the temporary containers and images:", err)
		}
	}()
	d, err := discover.New(path, &images)
	if err != nil {
		return err
	}
	d.App, d.Releases = f.app, sync.OnceValues(func() ([]string, error) {
		ctx, cancel := context.WithTimeout(cmd.Context(), 15*time.Second)
		defer cancel()
		return program.Versions(ctx, "v2.0.0", "v3.0.0", false, program.Options{})
	})
	d.Check = func(f *experiment.File) error {
		_, err := runner.RunPlan(cmd.Context(), &runner.Options{Backend: "auto", DryRun: true}, io.Discard, f.Plan())
		return err
	}
	if server, err := exec.LookPath(string(cluster.NATSServer)); err == nil {
		d.Server = server
	}
	var report discover.Report
	if err = f.readSources(cmd, d); err == nil {
		report, err = d.Write()
	}
	err = cmp.Or(err, cmd.Context().Err()) // an interrupted draft was not checked to its end
	switch {
	case err != nil:
		d.Discard()
		return err
	case f.json:
		return printJSON(cmd.OutOrStdout(), report)
	case !isFile(path):
		path = "-f " + path
	}
	_, err = io.WriteString(cmd.OutOrStdout(), text.Printable(report.Text("chaos run "+path)))
	return err
}

// readSources asks a running cluster only if the command line names one.
func (f *initFlags) readSources(cmd *cobra.Command, d *discover.Draft) (err error) {
	ctx, askContext := cmd.Context(), cmd.Flags().Changed("context")
	if len(f.from) == 0 && !askContext {
		return d.AddPath(ctx, ".")
	}
	for _, source := range f.from {
		switch {
		case source == "-":
			err = d.AddText(ctx, cmd.InOrStdin())
		case strings.Contains(source, ":") && !exists(source):
			askContext, err = false, f.readRunning(ctx, d, source)
		default:
			err = d.AddPath(ctx, source)
		}
		if err != nil {
			return err
		}
	}
	if askContext {
		return f.readRunning(ctx, d, "")
	}
	return nil
}

func (f *initFlags) readRunning(ctx context.Context, d *discover.Draft, url string) error {
	conn, err := f.connect(url)
	if err != nil {
		return err
	}
	defer conn.Close()
	running, err := conn.Deployment(ctx)
	if err == nil {
		d.AddRunning(running)
	}
	return err
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}
