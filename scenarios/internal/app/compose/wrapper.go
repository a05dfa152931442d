package compose

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"

	"github.com/unibus/unibus/reports/text"
)

// An experiment's commands run on the host and may call Compose, perhaps from deep inside a script or a Makefile. Such
// a call must act on the test copy, not on the user's real stack. Setting COMPOSE_PROJECT_NAME and COMPOSE_FILE is not
// enough, because -p and -f override them. So wrapper scripts for docker and docker-compose are put first in PATH.

// composeWrapper is a script that drops the options that select a project, and runs the command in %s with the other
// arguments. Only options before the subcommand are dropped: in 'logs -f', -f means something else.
//
// $at says what the next argument is: a global option, the value of an option to drop or to keep, or part of the
// subcommand.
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

// dockerWrapper is a script that sends 'docker compose' to the Compose wrapper (the first %s), and any other command
// to the real docker (the second %s). For Compose it drops docker's global options, which could select another engine.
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

// WrapCompose implements app.Stack. Only the user can read the directory, because the Compose file in it may contain
// secrets.
func (s *stack) WrapCompose() (dir string, environ []string, err error) {
	composePath, err := exec.LookPath(s.composeCmd[0])
	if err != nil {
		return "", nil, err
	}
	if s.wrapperDir, err = os.MkdirTemp("", "unibus-compose-"); err != nil {
		return "", nil, err
	}
	file := filepath.Join(s.wrapperDir, "compose.yaml")
	compose := filepath.Join(s.wrapperDir, "docker-compose")
	line := shellWords(composePath) + shellWords(s.composeCmd[1:]...) +
		shellWords("--project-name", s.name, "--file", file)
	err = errors.Join(os.WriteFile(file, s.file, 0o600), writeScript(compose, fmt.Sprintf(composeWrapper, line)))
	if docker, lookErr := exec.LookPath("docker"); lookErr == nil {
		err = errors.Join(err, writeScript(filepath.Join(s.wrapperDir, "docker"),
			fmt.Sprintf(dockerWrapper, shellWords(compose), shellWords(docker))))
	}
	return s.wrapperDir, append(slices.Clip(s.variables), "COMPOSE_PROJECT_NAME="+s.name, "COMPOSE_FILE="+file), err
}

// writeScript writes an executable script, and checks that it can be executed. On a noexec file system, a shell would
// skip the wrapper and run the real program.
func writeScript(path, text string) error {
	if err := os.WriteFile(path, []byte(text), 0o700); err != nil {
		return err
	}
	if _, err := exec.LookPath(path); err != nil {
		return fmt.Errorf("cannot execute a wrapper script: %w; set TMPDIR to a directory that is not mounted noexec", err)
	}
	return nil
}

// shellWords quotes words for sh, and puts a space before each word.
func shellWords(words ...string) (line string) {
	for _, word := range words {
		line += " " + text.ShellWord(word)
	}
	return line
}
