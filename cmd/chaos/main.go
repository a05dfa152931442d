// Command chaos tests a cluster of membershipd, or of plain nats-server, under faults, and writes
// proofs that others can check again.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/unibus/unibus/cmd/internal/buildinfo"
	"github.com/unibus/unibus/reports/text"
	"github.com/unibus/unibus/sut/base/spelling"
)

// version is set by the linker in releases.
var version string

func main() {
	// The first signal cancels: scenarios stop, clusters are removed, evidence is kept. A second one
	// ends at once; 'chaos sweep' then cleans up.
	stops := []os.Signal{os.Interrupt, syscall.SIGTERM}
	if !signal.Ignored(syscall.SIGHUP) { // nohup ignores it
		stops = append(stops, syscall.SIGHUP)
	}
	ctx, stop := signal.NotifyContext(context.Background(), stops...)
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
	err := unknownCommand(root, args)
	if err == nil {
		err = nagiosUsageError(os.Stdout, args, root.ExecuteContext(ctx))
	}
	if err != nil && err.Error() != "" {
		printErrors(os.Stderr, "chaos: ", oneLine(err.Error()))
	}
	return exitCode(err)
}

// printErrors wraps lines only on a terminal. Scripts and editors read one error from each line.
func printErrors(w io.Writer, prefix, lines string) {
	columns, terminal := text.Columns(w)
	for line := range strings.SplitSeq(text.Printable(lines), "\n") {
		if terminal {
			_, _ = io.WriteString(w, text.Wrap(prefix, line, columns))
		} else {
			_, _ = fmt.Fprintln(w, prefix+line)
		}
	}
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
	if errors.Is(err, spelling.ErrRange) {
		return fmt.Errorf("--%s %w", bad.GetFlag().Name, bad.Unwrap())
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
		Short: "Chaos-test NATS clusters and write verifiable proofs of the results",
		Long: `chaos starts NATS clusters in containers or on simulated machines and injects faults into them. It
records what every client saw, checks claims such as "no acknowledged write is lost", and writes a
proof: a folder with the recording and the verdicts, which anyone can verify.

Exit codes: 0 pass, 1 fail, 2 bad input or an invalid proof, 3 inconclusive or not run.`,
		Example: `  chaos check nats://192.0.2.1:4222       find problems in your cluster (read-only)
  chaos init; chaos run chaos.yaml        test your own configuration and streams
  chaos run founding                      run the core scenarios on membershipd
  chaos run node-kill --seed 7            run one scenario (see 'chaos list')
  chaos run --sut nats-server@v2.15.3     run the default scenarios on nats-server
  chaos verify proofs/node-kill           verify a proof`,
		SilenceUsage: true, SilenceErrors: true, DisableSuggestions: true,
		PersistentPreRunE: checkFlagLimits,
	}
	root.SetFlagErrorFunc(flagError)
	addCommands(root)
	buildinfo.AddVersion(root, version)
	return root
}
