package runner

import (
	"cmp"
	"encoding/json"
	"os"
	"path/filepath"

	"github.com/unibus/unibus/reports/outdir"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/plan"
	"github.com/unibus/unibus/sut/cluster/program"
)

// An interrupted 'chaos run' can be resumed, and a partial run can be completed for the gate. This file builds the
// command lines to suggest to the user for that.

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

// GateCommand returns the command that adds the scenarios that a policy requires to a run in the output folder out.
// policy is the name of the policy's file, or "" for the built-in policy.
func GateCommand(run outdir.Run, out, policy string) string {
	var asked request
	_ = json.Unmarshal(run.Request, &asked) // without a request, the command has the default options
	direct := plan.ShellQuote(os.Args[0]) + " run --for-gate"
	variables := [][2]string{{"NATS", asked.NATS}}
	if policy != "" {
		direct += "=" + plan.ShellQuote(policy)
		variables = append(variables, [2]string{"POLICY", policy})
	}
	if asked.SUT != "" && asked.SUT != string(engine.DefaultKind) {
		direct += " --sut " + plan.ShellQuote(asked.SUT)
		variables = append(variables, [2]string{"SUT", asked.SUT})
	}
	return cmp.Or(makeCommand("gate", append(variables, [2]string{"OUT", out})), direct+" --out "+plan.ShellQuote(out))
}

// resumeCommand returns the command that resumes the run with this request. make cannot run an experiment file.
func (r request) resumeCommand(out, id string) string {
	direct := plan.ShellQuote(os.Args[0]) + " run --resume --out " + plan.ShellQuote(out) + " --run-id " +
		plan.ShellQuote(id)
	if r.File != "" {
		return direct
	}
	variables := [][2]string{{"RESUME", "1"}, {"NATS", r.NATS}, {"OUT", out}, {"RUN_ID", id}}
	return cmp.Or(makeCommand("chaos", variables), direct)
}

// makeCommand returns the command that makes a target with the variables that have a value. Suggestions prefer make,
// because most users know make, and it builds with the nats-server version that NATS= selects.
//
// However, make runs bin/chaos in the user's clone of this repository, and passes its variables to the shell unquoted.
// So makeCommand returns "" if this program is not that bin/chaos, or if a value needs quoting.
func makeCommand(target string, variables [][2]string) string {
	clone, err := program.Source()
	if err != nil || !isThisProgram(filepath.Join(clone, "bin", "chaos")) {
		return ""
	}
	command := "make " + target
	inClone := sameFile(".", clone)
	if !inClone {
		command = "make -C " + plan.ShellQuote(clone) + " " + target
	}
	for _, v := range variables {
		name, value := v[0], v[1]
		if value == "" {
			continue
		}
		if !inClone && (name == "OUT" || name == "POLICY") {
			value = absIfExists(value)
		}
		if plan.ShellQuote(value) != value {
			return ""
		}
		command += " " + name + "=" + value
	}
	return command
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
