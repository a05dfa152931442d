package main

import (
	"fmt"
	"os"
	"strings"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/sut/checkup"
)

// checkFlags is what 'chaos check' takes.
type checkFlags struct {
	loginFlags
	monitors []string
	ignore   []string
	failOn   string
	json     bool
}

func checkCmd() *cobra.Command {
	f := &checkFlags{}
	cmd := &cobra.Command{
		Use: "check [URL]", Short: "Look at a running NATS cluster, and list what will hurt", Args: cobra.MaximumNArgs(1),
		Long: `check looks at a running cluster of nats-server and lists what will hurt, the worst first. Each
finding has its evidence and the command or setting that mends it. It takes seconds and only
reads: it asks monitoring endpoints, and lists streams and consumers.

With a user of the system account, or with --monitor for each server, it sees everything. Any
other user sees the streams of one account; check then says what it could not look at.

URL is that of any server. Without one, $NATS_URL counts, then the selected context of the nats
command, then nats://127.0.0.1:4222. Flags and variables are those of the nats command. The
password comes from $NATS_PASSWORD.

Checks, for --ignore:
` + checkNames() + `

Exit codes: 0 nothing found, 1 findings as bad as --fail-on or worse, 2 no server could be asked.`,
		Example: `  chaos check nats://192.0.2.1:4222 --creds sys.creds
  chaos check --monitor http://192.0.2.1:8222,http://192.0.2.2:8222
  chaos check --fail-on critical --ignore no-tls --json`,
		RunE: func(cmd *cobra.Command, args []string) error { return runCheck(cmd, f, args) },
	}
	fl := cmd.Flags()
	fl.StringSliceVar(&f.monitors, "monitor", nil, "`URL`s of monitoring ports, one for each server")
	f.addTo(fl)
	fl.StringVar(&f.failOn, "fail-on", string(checkup.Warning),
		"exit with 1 from this `severity` on: critical, warning or note")
	fl.StringSliceVar(&f.ignore, "ignore", nil, "checks to leave out")
	fl.BoolVar(&f.json, "json", false, "print JSON")
	return cmd
}

func runCheck(cmd *cobra.Command, f *checkFlags, args []string) error {
	limit, err := checkup.ParseSeverity(f.failOn)
	if err != nil {
		return fmt.Errorf("--fail-on: %w", err)
	}
	sources, done, err := f.sources(strings.Join(args, ""))
	if err != nil {
		return err
	}
	defer done()
	report, err := checkup.Run(cmd.Context(), sources, f.ignore)
	if err != nil {
		return err
	}
	out := cmd.OutOrStdout()
	if f.json {
		err = printJSON(out, report)
	} else {
		file, ok := out.(*os.File)
		err = report.Write(out, ok && term.IsTerminal(int(file.Fd())) && os.Getenv("NO_COLOR") == "")
	}
	if err == nil && report.Worst(limit) {
		err = reports.StatusFail.Errorf("") // the report has said it
	}
	return err
}

// sources returns the endpoints to ask. The returned function closes the connection.
func (f *checkFlags) sources(url string) (all []checkup.Source, done func(), err error) {
	done = func() {}
	if len(f.monitors) > 0 {
		secure, err := f.login.TLS()
		if err != nil {
			return nil, done, err
		}
		all = append(all, checkup.Monitor{URLs: f.monitors, TLS: secure, Timeout: f.timeout})
		if url == "" {
			return all, done, nil
		}
	}
	conn, err := f.connect(url)
	if err != nil {
		return nil, done, err
	}
	return append(all, conn), conn.Close, nil
}

// checkNames lists the checks for the help, in lines of the usual length.
func checkNames() string {
	var b strings.Builder
	line := 0
	for _, id := range checkup.IDs() {
		if line += len(id) + 2; line > 90 {
			line = len(id) + 2
			b.WriteString("\n")
		}
		b.WriteString("  " + id)
	}
	return b.String()
}
