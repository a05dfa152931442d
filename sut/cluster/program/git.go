package program

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
)

// gitSettings override those of the user that would change files or output.
var gitSettings = []string{"-c", "core.fileMode=false", "-c", "core.hooksPath=" + os.DevNull,
	"-c", "core.autocrlf=input", "-c", "log.showSignature=false", "--no-optional-locks"}

// gitRedirections are variables that would point git at other files than we name. Hooks have some of them.
var gitRedirections = []string{"GIT_DIR", "GIT_WORK_TREE", "GIT_INDEX_FILE", "GIT_COMMON_DIR", "GIT_OBJECT_DIRECTORY",
	"GIT_LITERAL_PATHSPECS"}

func gitEnv() []string {
	return slices.DeleteFunc(os.Environ(), func(pair string) bool {
		name, _, _ := strings.Cut(pair, "=")
		return slices.Contains(gitRedirections, name)
	})
}

// runGit returns what git prints.
func runGit(ctx context.Context, args ...string) (string, error) {
	cmd := exec.CommandContext(ctx, "git", slices.Concat(gitSettings, args)...)
	cmd.Env = gitEnv()
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("git: %s", lastLine(stderrOf(err)))
	}
	return strings.TrimSpace(string(out)), nil
}
