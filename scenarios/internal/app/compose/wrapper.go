package compose

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
)

// A command on this machine may call Compose, also deep in a script or a Makefile. That must mean the test's copy.
// Compose's variables are not enough, because -p and -f override them. So wrappers come first in the PATH.

// composeWrapper replaces the options that choose a project. They precede the subcommand.
const composeWrapper = `#!/bin/sh
at=option
for arg do
  shift
  case $at:$arg in
  drop:*) at=option; continue ;;
  keep:*) at=option ;;
  option:-[fp] | option:--file | option:--project-name | option:--project-directory | option:--env-file)
    at=drop; continue ;;
  option:-[fp]* | option:--file=* | option:--project-name=* | option:--project-directory=* | option:--env-file=*)
    continue ;;
  option:--profile | option:--ansi | option:--progress | option:--parallel | option:--log-level | option:-[cH] | \
    option:--context | option:--host | option:--tlscacert | option:--tlscert | option:--tlskey) at=keep ;;
  option:-*) ;;
  *) at=command ;;
  esac
  set -- "$@" "$arg"
done
exec %s "$@"
`

// dockerWrapper passes 'docker compose' to the other wrapper, and so to the engine of the copy.
const dockerWrapper = `#!/bin/sh
divert() {
  while [ $# -gt 1 ]; do
    case $1 in
    compose) shift; exec %s "$@" ;;
    -[cHl] | --config | --context | --host | --log-level | --tlscacert | --tlscert | --tlskey) shift 2 ;;
    -*) shift ;;
    *) return ;;
    esac
  done
}
divert "$@"
exec %s "$@"
`

// WrapCompose implements app.Stack. The folder is private, because the Compose file may have secrets.
func (s *stack) WrapCompose() (dir string, environ []string, err error) {
	tool, err := exec.LookPath(s.tool[0])
	if err != nil {
		return "", nil, err
	}
	if s.wrappers, err = os.MkdirTemp("", "unibus-compose-"); err != nil {
		return "", nil, err
	}
	file, compose := filepath.Join(s.wrappers, "compose.yaml"), filepath.Join(s.wrappers, "docker-compose")
	line := shellWords(tool) + shellWords(s.tool[1:]...) + shellWords("--project-name", s.name, "--file", file)
	err = errors.Join(os.WriteFile(file, s.file, 0o600), writeScript(compose, fmt.Sprintf(composeWrapper, line)))
	if docker, missing := exec.LookPath("docker"); missing == nil {
		err = errors.Join(err, writeScript(filepath.Join(s.wrappers, "docker"),
			fmt.Sprintf(dockerWrapper, shellWords(compose), shellWords(docker))))
	}
	return s.wrappers, append(slices.Clip(s.variables), "COMPOSE_PROJECT_NAME="+s.name, "COMPOSE_FILE="+file), err
}

func writeScript(path, text string) error {
	if err := os.WriteFile(path, []byte(text), 0o700); err != nil {
		return err
	}
	if _, err := exec.LookPath(path); err != nil { // a shell would pass over it, to the real program
		return fmt.Errorf("%w; set TMPDIR to a folder that allows programs", err)
	}
	return nil
}

// shellWords quotes words for sh, each after a space.
func shellWords(words ...string) (line string) {
	for _, word := range words {
		line += " '" + strings.ReplaceAll(word, "'", `'\''`) + "'"
	}
	return line
}
