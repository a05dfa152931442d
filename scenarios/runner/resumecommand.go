package runner

import (
	"encoding/json"
	"os"
	"path/filepath"

	"github.com/unibus/unibus/reports/outdir"
	"github.com/unibus/unibus/scenarios/internal/plan"
	"github.com/unibus/unibus/sut/cluster/program"
)

// An interrupted 'chaos run' can be resumed. This file builds the command line to suggest to the user for that.

// ResumeCommand returns the command that resumes a run in the output folder out. The command works from the current
// directory, even if the folder has been moved since the run began. ResumeCommand returns "" if the run cannot be
// resumed because a different chaos program began it.
func ResumeCommand(run outdir.Run, out string) string {
	var asked request // the options with which the run began
	// Harness describes this program. Its argument, the version, does not affect the digest.
	if json.Unmarshal(run.Request, &asked) != nil || asked.Harness != Harness("").Digest {
		return ""
	}
	return asked.resumeCommand(out, run.Info.ID)
}

// resumeCommand prefers a make command, because most users know make, and it builds with the nats-server version that
// NATS= selects. However, make runs bin/chaos in the user's clone of this repository, and passes its variables to the
// shell unquoted. So the command calls this program directly if this program is not that bin/chaos, if an argument
// needs quoting, or if the run is of an experiment file instead of built-in scenarios.
func (r request) resumeCommand(out, id string) string {
	direct := plan.ShellQuote(os.Args[0]) + " run --resume --out " + plan.ShellQuote(out) + " --run-id " +
		plan.ShellQuote(id)
	clone, err := program.Source()
	if err != nil || r.File != "" || !isThisProgram(filepath.Join(clone, "bin", "chaos")) {
		return direct
	}
	command := "make"
	if !sameFile(".", clone) {
		command = "make -C " + plan.ShellQuote(clone)
		out = absIfExists(out)
	}
	if plan.ShellQuote(out) != out || plan.ShellQuote(id) != id {
		return direct
	}
	command += " chaos RESUME=1"
	if r.NATS != "" {
		command += " NATS=" + plan.ShellQuote(r.NATS)
	}
	return command + " OUT=" + out + " RUN_ID=" + id
}

func isThisProgram(path string) bool {
	self, err := os.Executable()
	return err == nil && sameFile(self, path)
}

func sameFile(a, b string) bool {
	first, err := os.Stat(a)
	if err != nil {
		return false
	}
	second, err := os.Stat(b)
	return err == nil && os.SameFile(first, second)
}
