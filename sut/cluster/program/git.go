package program

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
)

// gitSettings override any user configuration that would change the checked-out files or git's output.
var gitSettings = []string{"-c", "core.fileMode=false", "-c", "core.hooksPath=" + os.DevNull,
	"-c", "core.autocrlf=input", "-c", "log.showSignature=false", "--no-optional-locks"}

// gitOverrideVars are environment variables that would make git use another repository, or other files, than its
// arguments name. Some of them are set while a git hook runs.
var gitOverrideVars = []string{"GIT_DIR", "GIT_WORK_TREE", "GIT_INDEX_FILE", "GIT_COMMON_DIR", "GIT_OBJECT_DIRECTORY",
	"GIT_LITERAL_PATHSPECS"}

// gitEnv returns the environment without gitOverrideVars.
func gitEnv() []string {
	return slices.DeleteFunc(os.Environ(), func(pair string) bool {
		name, _, _ := strings.Cut(pair, "=")
		return slices.Contains(gitOverrideVars, name)
	})
}

// runGit runs git and returns its trimmed standard output. On failure, the error has the last line of standard
// error.
func runGit(ctx context.Context, args ...string) (string, error) {
	cmd := exec.CommandContext(ctx, "git", slices.Concat(gitSettings, args)...)
	cmd.Env = gitEnv()
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("git: %s", lastLine(stderrOf(err)))
	}
	return strings.TrimSpace(string(out)), nil
}
