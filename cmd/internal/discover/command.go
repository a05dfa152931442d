package discover

import (
	"bytes"
	"cmp"
	"debug/buildinfo"
	"fmt"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/mattn/go-shellwords"
	"golang.org/x/mod/module"
)

// This file finds nats-server and its arguments in a container's command. The test starts nats-server directly, so
// whatever runs before the server must be known to leave its flags and configuration alone. That holds for init
// processes such as tini, for the official image's entrypoint script, and for a few shell commands such as sleep. Any
// other program may generate the configuration, which the user must then supply.

const (
	entrypointScript = "docker-entrypoint.sh" // of the official Alpine image
	serverModule     = "github.com/nats-io/nats-server/v2"
	maxProgramBytes  = 128 << 20
)

var (
	// serverCall matches a shell command that starts nats-server, and captures its arguments.
	serverCall = regexp.MustCompile(
		`(?m)(?:^|[;&|(]|(?:\bexec|\bthen|\belse| --|(?:gosu|su-exec) \S+)\s)\s*(?:\S*/)?nats-server(?:[ \t]+(.*))?$`)
	shellSeparator = regexp.MustCompile(`[;&|\n]`)
	discardsOutput = regexp.MustCompile(`\d?>\s*(/dev/null|&\d)`)
	// harmlessCommand matches a shell command that cannot change a server's flags, variables or configuration.
	harmlessCommand = regexp.MustCompile(`^\s*((until|while|do|done|!)(\s+|$))*` +
		`(#.*|(sleep|echo|mkdir|chown|chmod|ulimit|nc|true|set -[a-z]+)(\s[^>]*)?)?$`)
	// passThroughLine matches the lines of a script that only runs its arguments, as entrypointScript does.
	passThroughLine = regexp.MustCompile(
		`^\s*(#.*|set -[a-z]+|if \[.*\]; then|set -- nats-server "\$@"|fi|exec "\$@")?\s*$`)
)

// shellScript returns SCRIPT from a command such as 'sh -c SCRIPT', or "" for any other command.
func shellScript(command []string) string {
	if len(command) < 3 || !strings.HasSuffix(command[0], "sh") || !strings.HasSuffix(command[1], "c") {
		return ""
	}
	return strings.ReplaceAll(command[2], "\\\n", " ")
}

// withoutLaunchers removes from the start of a command the programs that only start the rest of it.
func (c container) withoutLaunchers(command []string) []string {
	for len(command) > 0 {
		switch name := path.Base(command[0]); {
		case command[0] == "", name == "exec":
			command = command[1:]
		case name == entrypointScript && c.onlyRunsItsArguments(command[0]):
			command = command[1:]
		case name == "gosu" || name == "su-exec": // followed by a user
			command = command[min(2, len(command)):]
		case slices.Contains([]string{"tini", "tini-static", "dumb-init", "catatonit"}, name):
			for command = command[1:]; len(command) > 0 && strings.HasPrefix(command[0], "-"); {
				command = command[1:]
			}
		default:
			return command
		}
	}
	return nil
}

// onlyRunsItsArguments reports whether a script does no more than the official entrypoint script. A script that cannot
// be found is taken to be the official one.
func (c container) onlyRunsItsArguments(script string) bool {
	return !slices.ContainsFunc(strings.Split(string(c.readProgram(script)), "\n"), func(line string) bool {
		return !passThroughLine.MatchString(line)
	})
}

// startsServer reports whether a command names nats-server as the program to run.
func startsServer(command []string) bool {
	command = container{}.withoutLaunchers(command)
	return len(command) > 0 && path.Base(command[0]) == "nats-server" || serverCall.MatchString(shellScript(command))
}

// readProgram returns the content of the program that a command's first word names, or nil if it cannot be read.
func (c container) readProgram(word string) []byte {
	paths := []string{c.abs(word)}
	if !strings.Contains(word, "/") {
		paths = nil
		for dir := range strings.SplitSeq(cmp.Or(c.env["PATH"], "/usr/local/bin:/usr/bin:/bin"), ":") {
			paths = append(paths, path.Join("/", dir, word))
		}
	}
	mountsOnly := container{mounts: c.mounts}
	for _, name := range paths {
		if m, ok := mountsOnly.lookupFile(name); ok {
			return []byte(m.text())
		}
		if c.files == nil {
			continue
		}
		if content, err := c.files.read(name, maxProgramBytes); err == nil {
			return content
		}
	}
	return nil
}

// programStartsServer reports whether c's command runs nats-server under another name, or a script that starts it.
func (c container) programStartsServer() bool {
	command := c.withoutLaunchers(c.command)
	if script := strings.Fields(shellScript(command)); len(script) > 0 {
		command = c.withoutLaunchers(script)
	} else if len(command) > 1 && slices.Contains([]string{"sh", "bash"}, path.Base(command[0])) {
		command = []string{c.abs(command[1])}
	}
	if len(command) == 0 {
		return false
	}
	program := c.readProgram(command[0])
	_, isServer := serverRelease(program)
	isText := !bytes.Contains(program, []byte{0})
	return isServer || isText && serverCall.Match(program)
}

// serverRelease reports whether program is a build of nats-server, and returns its release if the build records one.
func serverRelease(program []byte) (release string, isServer bool) {
	info, err := buildinfo.Read(bytes.NewReader(program))
	if err != nil || info.Path != serverModule {
		return "", false
	}
	if module.IsPseudoVersion(info.Main.Version) {
		return "", true
	}
	return versionTag.FindString(info.Main.Version), true
}

// serverCommand describes how a container starts nats-server.
type serverCommand struct {
	args    []string
	release string // of the program in the image; "" if unknown
	unknown string // why the server's flags or configuration cannot be known, or ""
}

// serverCommandOf returns the arguments that nats-server receives in c.
func (d *Draft) serverCommandOf(c container) (found serverCommand) {
	// Flags shape the experiment, so unset variables in them get assumed values now.
	words := c.withoutLaunchers(c.substituteAssumed(c.command))
	line := cmp.Or(c.unsetVars.envWithRefs[extraArgs], c.env[extraArgs])
	script := shellScript(words)
	switch call := serverCall.FindStringSubmatchIndex(script); {
	case call != nil:
		d.note(Guessed, "the flags of %s, from its shell script; the rest of the script is not run", c.name)
		words = nil
		line = serverCall.FindStringSubmatch(script)[1]
		if !isHarmless(script[:call[0]]) {
			found.unknown = "its shell script may change the configuration before it starts nats-server"
		}
	case len(words) > 0 && !strings.HasPrefix(words[0], "-"):
		release, isServer := serverRelease(c.readProgram(words[0]))
		if !isServer && path.Base(words[0]) != "nats-server" {
			return serverCommand{unknown: fmt.Sprintf("it starts with %s, which may set flags or write the configuration",
				words[0])}
		}
		found.release = release
		words = words[1:]
	}
	parser := shellwords.Parser{ParseEnv: true, Getenv: c.expandVariable}
	more, err := parser.Parse(line)
	if err != nil {
		found.unknown = fmt.Sprintf("its nats-server flags cannot be parsed: %v", err)
	}
	found.args = slices.Concat(words, c.substituteAssumed(more))
	return found
}

// isHarmless reports whether a shell script consists of commands that match [harmlessCommand].
func isHarmless(script string) bool {
	commands := shellSeparator.Split(discardsOutput.ReplaceAllString(script, ""), -1)
	return !slices.ContainsFunc(commands, func(command string) bool { return !harmlessCommand.MatchString(command) })
}
