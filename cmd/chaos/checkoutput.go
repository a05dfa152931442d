package main

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/prometheus/common/model"
	"github.com/spf13/pflag"

	"github.com/unibus/unibus/cmd/internal/checkformat"
	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/text"
	"github.com/unibus/unibus/scenarios/checkup"
	"github.com/unibus/unibus/sut/pki"
)

// This file writes the report of 'chaos check', which examines a running cluster, and chooses the exit code. A report
// lists findings, which are problems with a severity. The exit code depends on the format: nagios uses the Nagios
// plugin codes, prometheus exits with 0 because the status is a metric, and the other formats use the usual codes of
// chaos.

var checkFormats = []string{"text", "json", "nagios", "prometheus", "html"}

// checkOutput holds the flags that control how 'chaos check' reports its result.
type checkOutput struct {
	format, file, namespace, name string
	failOn                        checkup.Severity
	json, all                     bool
}

func (o *checkOutput) addTo(fl *pflag.FlagSet) {
	fl.StringVar((*string)(&o.failOn), "fail-on", string(checkup.Warning),
		"fail at this `severity` or higher: critical, warning or note")
	fl.StringVar(&o.format, "format", "text", "one of "+strings.Join(checkFormats, ", "))
	fl.BoolVar(&o.json, "json", false, "print JSON, as --format json does")
	fl.BoolVar(&o.all, "all", false, "do not shorten long lists in the text output")
	fl.StringVar(&o.file, "outfile", "", "write to this `file`, which is replaced atomically")
	fl.StringVar(&o.namespace, "namespace", "chaos", "`prefix` of the Prometheus metric names")
	fl.StringVar(&o.name, "name", "", "`name` of the cluster in the report; also used if the cluster does not answer")
}

// parse validates the flags, and turns --json into --format json.
func (o *checkOutput) parse(fl *pflag.FlagSet) error {
	switch _, err := checkup.ParseSeverity(string(o.failOn)); {
	case err != nil:
		return fmt.Errorf("--fail-on: %w", err)
	case !slices.Contains(checkFormats, o.format):
		return fmt.Errorf("--format %q is not one of %s", o.format, strings.Join(checkFormats, ", "))
	case !model.LegacyValidation.IsValidMetricName(o.namespace):
		return fmt.Errorf("--namespace %q is not a valid metric name prefix: use letters, digits and _", o.namespace)
	case o.json && o.format != "json" && fl.Changed("format"):
		return errors.New("--json and --format " + o.format + " contradict each other")
	case o.json:
		o.format = "json"
	}
	return nil
}

// reportCheckError reports that the check could not run, and returns the command's error. For the monitoring formats,
// HTML and --outfile it writes a report with a single critical finding. Otherwise monitoring would not notice the
// failure, and the file would keep showing an earlier result.
func (o *checkOutput) reportCheckError(stdout, stderr io.Writer, cause error) error {
	monitored := o.format == "nagios" || o.format == "prometheus"
	needsReport := monitored || o.file != "" || o.format == "html"
	if !needsReport {
		return cause
	}
	report := &checkup.Report{Servers: []checkup.Server{}, Findings: []checkup.Finding{{
		ID: "check-failed", Severity: checkup.Critical, Problem: "The cluster could not be checked",
		Evidence: []string{oneLine(cause.Error())}, Fix: "start the servers, or correct the command line",
	}}}
	if o.format == "prometheus" {
		// The cluster's name is unknown, so reuse the label from the previous file to stay in the same time series.
		report.Cluster = checkformat.ReadItemLabel(o.file, o.namespace)
	}
	if err := o.write(stdout, report); err != nil || !monitored {
		return errors.Join(cause, err)
	}
	if o.format == "prometheus" { // the metrics cannot carry the error text
		printErrors(stderr, "chaos: ", oneLine(cause.Error()))
	}
	return o.exitError(report)
}

// nagiosUsageError reports err as UNKNOWN if args contain --format nagios, because Nagios would read the usual
// exit code of a usage error as CRITICAL. It searches the raw arguments, since flag parsing stops at the first
// invalid flag and may not have reached --format.
func nagiosUsageError(stdout io.Writer, args []string, err error) error {
	_, reported := errors.AsType[exitWith](err) // a bare exit code means that a report was written
	// Joining with "=" matches both "--format nagios" and "--format=nagios".
	wantsNagios := strings.Contains(strings.Join(args, "=")+"=", "=--format=nagios=")
	if err == nil || reported || !wantsNagios {
		return err
	}
	_, _ = fmt.Fprintln(stdout, checkformat.Unknown, text.OneLine(err.Error()))
	return exitWith(checkformat.Unknown)
}

// exitError returns an error that carries only the exit code for the report, or nil for exit code 0. The error has
// no message, because the report already describes the problems. main exits with the number in an exitWith, or with
// the code of a reports.Status.
func (o *checkOutput) exitError(r *checkup.Report) error {
	switch status := checkformat.StatusOf(r, o.failOn); {
	case status == checkformat.OK, o.format == "prometheus":
		return nil
	case o.format == "nagios":
		return exitWith(status)
	case status == checkformat.Unknown:
		return reports.StatusInconclusive.Errorf("")
	}
	return reports.StatusFail.Errorf("")
}

// write renders the report to stdout, or atomically replaces --outfile. An existing file keeps its mode, and a
// symbolic link is followed, even if its target does not exist yet.
func (o *checkOutput) write(stdout io.Writer, r *checkup.Report) error {
	r.Cluster = cmp.Or(o.name, r.Cluster)
	if o.file == "" {
		return o.render(stdout, r)
	}
	var b bytes.Buffer
	if err := o.render(&b, r); err != nil {
		return err
	}
	mode := os.FileMode(0o644) // a metrics collector usually runs as another user
	switch old, err := os.Stat(o.file); {
	case errors.Is(err, os.ErrNotExist):
	case err != nil:
		return fmt.Errorf("--outfile: %w", err)
	case !old.Mode().IsRegular():
		return fmt.Errorf("--outfile %s is not a regular file", o.file)
	default:
		mode = old.Mode()
	}
	target, err := followSymlinks(o.file)
	if err != nil {
		return fmt.Errorf("--outfile: %w", err)
	}
	// pki.WriteFile replaces the file atomically, but leaves it readable only by its owner, hence the Chmod.
	if err := pki.WriteFile(target, b.Bytes()); err != nil {
		return fmt.Errorf("--outfile: %w", err)
	}
	return os.Chmod(target, mode)
}

// followSymlinks is like [filepath.EvalSymlinks], but the file at the end of the links need not exist.
func followSymlinks(path string) (string, error) {
	const maxLinks = 255 // as in filepath.EvalSymlinks
	for range maxLinks {
		dir, name := filepath.Split(path)
		dir, err := filepath.EvalSymlinks(cmp.Or(dir, "."))
		if err != nil {
			return "", err
		}
		path = filepath.Join(dir, name)
		target, err := os.Readlink(path)
		if err != nil {
			return path, nil //nolint:nilerr // path is not a link, or does not exist
		}
		path = target
		if !filepath.IsAbs(target) {
			path = dir + string(filepath.Separator) + target // Join would remove a ".." that follows a link
		}
	}
	return "", fmt.Errorf("%s: too many symbolic links", path)
}

func (o *checkOutput) render(w io.Writer, r *checkup.Report) error {
	switch o.format {
	case "json":
		return printJSON(w, r)
	case "nagios":
		return checkformat.Nagios(w, r, o.failOn)
	case "prometheus":
		return checkformat.Prometheus(w, r, o.failOn, o.namespace)
	case "html":
		return checkformat.HTML(w, r, time.Now())
	}
	_, terminal := text.Columns(w)
	colour := terminal && os.Getenv("NO_COLOR") == ""
	if o.all {
		return r.WriteAll(w, colour)
	}
	return r.Write(w, colour)
}

// showProgress returns a context that makes the check show its current step on one line of w, and a function that
// erases the line. It shows nothing unless w is a terminal.
func showProgress(ctx context.Context, w io.Writer) (_ context.Context, erase func()) {
	columns, terminal := text.Columns(w)
	if !terminal || os.Getenv("TERM") == "dumb" {
		return ctx, func() {}
	}
	// "\r\x1b[K" returns to the start of the line and clears it.
	show := func(doing string) { _, _ = fmt.Fprint(w, "\r\x1b[K", text.Ellipsis(text.OneLine(doing), columns-4)) }
	return checkup.WithProgress(ctx, show), func() { show("") }
}
