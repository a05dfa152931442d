package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"runtime/debug"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/unibus/unibus/scenarios/checkup"
)

// checkFlags is what 'chaos check' takes.
type checkFlags struct {
	loginFlags
	output                        checkOutput
	monitors, ignore              []string
	accountCreds, accountContexts []string
	archive                       string
	loginGiven                    bool // by a flag
}

func checkCmd() *cobra.Command {
	f := &checkFlags{}
	cmd := &cobra.Command{
		Use: "check [URL]", Short: "Inspect a running NATS cluster and list its problems and " +
			"risks", Args: cobra.MaximumNArgs(1),
		Long: `check inspects a running nats-server cluster and lists its problems and risks, the most severe
first. Each finding comes with evidence and with the command or setting that fixes it. Some also
come with a command that reproduces the problem on a new test cluster. check is read-only.

With a system account user, or with --monitor for each server, check sees every server and stream,
but no messages. With any other user, it sees the streams of that user's account and samples their
messages, but cannot compare replicas, so the check is incomplete. To get both, add --account-creds or
--account-context to the system account login or to --monitor. The report lists what could not be
checked.

URL is the address of any server. It defaults to $NATS_URL, then to the selected context of the nats
CLI, then to nats://127.0.0.1:4222. Flags and variables are the same as in the nats CLI. The
password comes from $NATS_PASSWORD.

Checks, for --ignore:
` + checkNames() + `

Exit codes: 0 no finding reaches --fail-on, 1 a finding does, 2 bad input or no server answered,
3 part of the cluster did not answer, or the login does not allow a check. --format nagios exits with
0 ok, 1 warning, 2 critical or 3 unknown. --format prometheus exits with 0 if the metrics were written.`,
		Example: `  chaos check nats://192.0.2.1:4222 --creds sys.creds
  chaos check --context sys --account-context shop
  chaos check --monitor http://192.0.2.1:8222,http://192.0.2.2:8222
  chaos check --archive audit.zip --format html --outfile check.html
  chaos check --fail-on critical --ignore no-tls --json
  chaos check --format prometheus --outfile /var/lib/node_exporter/nats.prom`,
		RunE: func(cmd *cobra.Command, args []string) error { return f.run(cmd, cmp.Or(args...)) },
	}
	fl := cmd.Flags()
	fl.StringSliceVar(&f.monitors, "monitor", nil, "`URL`s of monitoring ports, one for each server")
	fl.StringVar(&f.archive, "archive", "", "check this `file` made by 'nats audit gather' instead of a running cluster")
	f.addTo(fl)
	fl.StringArrayVar(&f.accountCreds, "account-creds", nil,
		"credentials `file` of a user in an account whose messages to sample; can be repeated")
	fl.StringArrayVar(&f.accountContexts, "account-context", nil,
		"like --account-creds, but use the nats CLI context with this `name`")
	fl.StringSliceVar(&f.ignore, "ignore", nil, "checks to skip, comma separated")
	f.output.addTo(fl)
	return cmd
}

func (f *checkFlags) run(cmd *cobra.Command, url string) error {
	if f.archive == "" && hasExtension(url, ".zip") && !strings.Contains(url, "://") {
		f.archive, url = url, ""
	}
	f.loginGiven = slices.ContainsFunc([]string{"context", "creds", "nkey", "user"}, cmd.Flags().Changed)
	if f.archive != "" && (url != "" || f.loginGiven || len(f.monitors)+len(f.accountCreds)+len(f.accountContexts) > 0) {
		return errors.New("--archive cannot be combined with a URL, --monitor or login flags")
	}
	if err := f.output.parse(cmd.Flags()); err != nil {
		return err
	}
	defer debug.SetGCPercent(debug.SetGCPercent(30)) // two looks at a large cluster stay in memory
	ctx, erase := showProgress(cmd.Context(), cmd.ErrOrStderr())
	report, err := f.examine(ctx, url)
	erase()
	switch {
	case ctx.Err() != nil:
		return context.Cause(ctx) // the last report stays in --outfile
	case f.output.format == "nagios" && (errors.Is(err, fs.ErrNotExist) || slices.ContainsFunc(f.ignore, isNoCheck)):
		_ = f.output.reportCheckError(io.Discard, io.Discard, err) // for --outfile
		return err
	case err != nil:
		return f.output.reportCheckError(cmd.OutOrStdout(), cmd.ErrOrStderr(), err)
	}
	return cmp.Or(f.output.write(cmd.OutOrStdout(), report), f.output.exitError(report))
}

func (f *checkFlags) examine(ctx context.Context, url string) (*checkup.Report, error) {
	if f.archive != "" {
		return checkup.RunArchive(ctx, f.archive, f.ignore)
	}
	var sources []checkup.Source
	if len(f.monitors) > 0 {
		secure, err := f.login.TLS()
		if err != nil {
			return nil, err
		}
		sources = append(sources, checkup.Monitor{URLs: f.monitors, TLS: secure, Timeout: f.timeout})
	}
	logins, err := f.logins(url)
	if err != nil {
		return nil, err
	}
	for _, login := range logins {
		conn, err := checkup.Connect(login, f.timeout)
		if err != nil {
			return nil, err
		}
		defer conn.Close()
		sources = append(sources, conn)
	}
	return checkup.Run(ctx, sources, f.ignore)
}

// logins returns the main login, if it is needed, and then those of accounts.
func (f *checkFlags) logins(url string) (all []checkup.Login, err error) {
	if len(f.monitors) == 0 || url != "" || f.loginGiven || len(f.accountCreds) > 0 {
		first, err := f.resolveLogin(url)
		if err != nil {
			return nil, err
		}
		if len(f.monitors) == 0 || f.loginGiven || len(f.accountCreds) == 0 { // else it only names the server
			all = append(all, first)
		}
		for _, file := range f.accountCreds {
			all = append(all, checkup.Login{Creds: file}.Or(first))
		}
	}
	for _, name := range f.accountContexts {
		login, err := checkup.ReadContext(name)
		if err != nil {
			return nil, fmt.Errorf("--account-context: %w", err)
		}
		all = append(all, login)
	}
	return all, nil
}

func isNoCheck(id string) bool { return !slices.Contains(checkup.IDs(), id) }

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
