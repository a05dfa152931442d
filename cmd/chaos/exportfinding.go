package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/unibus/unibus/scenarios/explore"
	"github.com/unibus/unibus/scenarios/export"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/program"
)

// This file implements 'chaos export' for a finding, the saved plan of a run of 'chaos explore' that failed. The
// result is a bug report for the nats-server project. A finding of membershipd must therefore first be reproduced on
// plain nats-server; until then, Finding.Defect returns export.ErrNotServer.

// exportFinding exports the finding in the file args[0] as a bug report for nats-server, with a test that reproduces
// it. The report goes to the file args[1], or to out if there is no such argument. The test goes to the directory
// reproduce-NAME next to that file, or else in the working directory. If args[1] ends in a slash, only the test is
// written, to that directory. Progress and notes go to log.
func exportFinding(ctx context.Context, out, log io.Writer, args []string) error {
	f, err := explore.ReadFinding(args[0])
	if err != nil {
		return err
	}
	defect, err := f.Defect()
	if errors.Is(err, export.ErrNotServer) {
		if f, err = reproduceOnPlainServer(ctx, f, log); err != nil {
			return err
		}
		defect, err = f.Defect()
	}
	if err != nil {
		return err
	}
	destination := cmp.Or(args[1:]...) // "" if there is no second argument
	if strings.HasSuffix(destination, "/") {
		return exportTest(f, destination, log)
	}
	if err := writeDefect(defect, destination, out); err != nil {
		return err
	}
	name := filepath.Base(args[0])
	if hasExtension(name, ".json") {
		name = strings.TrimSuffix(name, filepath.Ext(name))
	}
	name = notInFolder.ReplaceAllString(name, "-") // replaces path separators and shell metacharacters
	if err := exportTest(f, filepath.Join(filepath.Dir(destination), "reproduce-"+name), log); err != nil {
		_, _ = fmt.Fprintln(printable(log), "note: the report has no test:", err)
	}
	return nil
}

// writeDefect writes the bug report to a new file at path, or to out if path is empty.
func writeDefect(d export.Defect, path string, out io.Writer) error {
	if path == "" {
		return d.Write(out)
	}
	file, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o644)
	if err != nil {
		return fmt.Errorf("write the report: %w", err)
	}
	return errors.Join(d.Write(file), file.Close())
}

// exportTest writes a test that reproduces the finding to dir. Only a finding that is a script, a fixed list of
// requests and faults, can become a test.
func exportTest(f explore.Finding, dir string, log io.Writer) error {
	test, err := f.Test()
	if err != nil {
		return fmt.Errorf("%w; 'chaos shrink' tries to reduce it to one", err)
	}
	missing, err := test.Write(dir)
	if err != nil {
		return fmt.Errorf("write the test: %w", err)
	}
	return printExported(log, dir, missing)
}

// reproduceOnPlainServer reruns a finding of membershipd on the latest plain nats-server, and returns the finding
// of the first run that fails in the same way. The error wraps [export.ErrNotServer] if no run does, or if the
// finding cannot run on nats-server.
func reproduceOnPlainServer(ctx context.Context, f explore.Finding, log io.Writer) (explore.Finding, error) {
	usual, optional := explore.Workloads(cluster.NATSServer)
	hasServerWorkload := slices.ContainsFunc(f.Workloads, func(name string) bool {
		return slices.Contains(usual, name) || slices.Contains(optional, name)
	})
	// Give up if the finding cannot run on nats-server: an experiment file names its own server, and a finding that is
	// not a script needs at least one workload that nats-server supports.
	if f.Experiment != "" || (!f.IsScript() && !hasServerWorkload) {
		return f, export.ErrNotServer
	}
	blame := attributeBug(f)
	f.Build = string(cluster.NATSServer) + "@" + program.LatestServer
	f.Server, f.Mutant = "", "" // both describe the membershipd build
	_, _ = fmt.Fprintf(log, "the finding is from membershipd: trying to reproduce it on %s\n", f.Build)
	setup, err := prepare(ctx, f.Target, log)
	if err != nil {
		return f, err
	}
	// Timing differs on another server, so try up to maxVariations runs with the same steps and other seeds.
	for res, err := range explore.Variations(ctx, setup, f.Run, maxVariations) {
		if err != nil {
			return f, err
		}
		if sameFailure := res.Same(f); sameFailure != nil {
			_, _ = fmt.Fprintln(log, "both fail in the same way; the report and its test cover only nats-server")
			_, _ = fmt.Fprintln(printable(log), blame)
			return setup.Finding(res, *sameFailure), nil
		}
	}
	return f, fmt.Errorf("none of %d runs on nats-server fails in the same way, so the bug is likely in membershipd: %w",
		maxVariations, export.ErrNotServer)
}

// attributeBug explains what a finding means for membershipd, given that plain nats-server fails too.
// f.Baseline is the result of the same run on f.Against, the earlier build that the search compared with.
func attributeBug(f explore.Finding) string {
	switch {
	case f.Mutant != "":
		return "this membershipd has the seeded bug " + f.Mutant + ", which may be the cause of its failure"
	case f.Baseline == "passes":
		return fmt.Sprintf("the baseline %s passes, so a later change to membershipd causes the failure",
			cmp.Or(f.Against, "of the search"))
	}
	return "membershipd may still be at fault: its guard against this bug may be missing or broken"
}
