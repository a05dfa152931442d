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

// exportFinding writes the report to out unless args name a place for it, and all else to log.
func exportFinding(ctx context.Context, out, log io.Writer, args []string) error {
	f, err := explore.ReadFinding(args[0])
	if err != nil {
		return err
	}
	defect, err := f.Defect()
	if errors.Is(err, export.ErrNotServer) {
		if f, err = onPlainServer(ctx, f, log); err == nil {
			defect, err = f.Defect()
		}
	}
	if err != nil {
		return err
	}
	to := cmp.Or(args[1:]...)
	if strings.HasSuffix(to, "/") {
		return exportTest(f, to, log)
	}
	if err := writeDefect(defect, to, out); err != nil {
		return err
	}
	name := filepath.Base(args[0])
	if hasExtension(name, ".json") {
		name = strings.TrimSuffix(name, filepath.Ext(name))
	}
	name = notInFolder.ReplaceAllString(name, "-")
	if err := exportTest(f, filepath.Join(filepath.Dir(to), "reproduce-"+name), log); err != nil {
		_, _ = fmt.Fprintln(printable(log), "note: the report has no test:", err)
	}
	return nil
}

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

func exportTest(f explore.Finding, dir string, log io.Writer) error {
	test, err := f.Test()
	if err != nil {
		return fmt.Errorf("%w; 'chaos shrink' makes one if it can", err)
	}
	missing, err := test.Write(dir)
	if err != nil {
		return fmt.Errorf("write the test: %w", err)
	}
	return printExported(log, dir, missing)
}

// onPlainServer returns a finding of membershipd as one of nats-server, if that fails in the same way.
func onPlainServer(ctx context.Context, f explore.Finding, log io.Writer) (explore.Finding, error) {
	usual, optional := explore.Workloads(cluster.NATSServer)
	if f.Experiment != "" || !f.IsScript() && !slices.ContainsFunc(f.Workloads, func(name string) bool {
		return slices.Contains(usual, name) || slices.Contains(optional, name)
	}) {
		return f, export.ErrNotServer
	}
	blame := whoseBug(f)
	f.Build, f.Server, f.Mutant = string(cluster.NATSServer)+"@"+program.LatestServer, "", ""
	_, _ = fmt.Fprintf(log, "the finding is of membershipd: trying it on %s\n", f.Build)
	setup, err := prepare(ctx, f.Target, log)
	if err != nil {
		return f, err
	}
	for res, err := range explore.Variations(ctx, setup, f.Run, renewRuns) {
		if err != nil {
			return f, err
		}
		if same := res.Same(f); same != nil {
			_, _ = fmt.Fprintln(log, "both fail in the same way; the report and its test cover only nats-server")
			_, _ = fmt.Fprintln(printable(log), blame)
			return setup.Finding(res, *same), nil
		}
	}
	return f, fmt.Errorf("none of %d runs fails so there, so the bug is likely membershipd's: %w", renewRuns,
		export.ErrNotServer)
}

// whoseBug says what a finding means for the daemon, given that plain nats-server fails too.
func whoseBug(f explore.Finding) string {
	switch {
	case f.Mutant != "":
		return "this membershipd has the seeded bug " + f.Mutant + ", which may be what lets it fail"
	case f.Baseline == "passes":
		return fmt.Sprintf("the baseline %s passes, so a change of membershipd since then is to blame",
			cmp.Or(f.Against, "of the search"))
	}
	return "that does not clear membershipd: its guard against this bug may be missing or broken"
}
