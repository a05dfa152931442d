package discover

import (
	"go/parser"
	"go/token"
	"maps"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"
)

// chooseStart completes an application, and says how it runs: as a Go package, as a script on this
// machine, or else in its container.
func (d *Draft) chooseStart(a *app, s service) (how string) {
	if dir, pkg, args := s.goPackage(); pkg != "" {
		a.Dir, a.Go, a.Args = d.rel(dir), pkg, args
		how = "as the Go package " + dotted(d.rel(filepath.Join(dir, pkg)))
	} else if dir, words := s.hostCommand(); words != nil {
		a.Dir, a.Run = d.rel(dir), commandLine(words)
		how = "on this machine: " + a.Run
	} else {
		a.Run, a.slow = d.dockerCommand(a.Name, s), true
		return "in its container, on the host's network"
	}
	if a.Dir == "." {
		a.Dir = ""
	}
	for name, value := range a.Env {
		a.Env[name] = s.onHost(value, filepath.Join(filepath.Dir(d.path), a.Dir))
	}
	return how
}

// onHost turns the path of a file in the container into that of its source, seen from dir. It
// returns other words as they are.
func (s service) onHost(word, dir string) string {
	if m, _ := s.file(word); m.source != "" && s.abs(word) != s.abs(".") {
		return relativeTo(dir, m.source)
	}
	return word
}

func (s service) allOnHost(words []string, dir string) (out []string) {
	for _, word := range words {
		out = append(out, s.onHost(word, dir))
	}
	return out
}

// sourceDir is the folder with the service's code, or "".
func (s service) sourceDir() string {
	for _, m := range slices.Backward(s.mounts) {
		if below := relativeTo(m.target, s.abs(".")); m.source != "" && !isFile(m.source) && filepath.IsLocal(below) {
			return filepath.Join(m.source, below)
		}
	}
	if s.spec.Build != nil {
		return s.spec.Build.Context
	}
	return ""
}

// goPackage returns the main package that a service runs, relative to the root of its module.
func (s service) goPackage() (module, pkg string, args []string) {
	dir, args, hints := s.sourceDir(), s.command, s.goBuilds
	if s.spec.Build != nil {
		dir = s.spec.Build.Context
	}
	if len(args) > 2 && args[0] == "go" && args[1] == "run" {
		dir, args, hints = s.sourceDir(), args[2:], args[2:3]
	}
	if dir == "" || script(args) != "" || len(args) > 0 && interpreters[path.Base(args[0])] != nil {
		return "", "", nil
	}
	program := s.name
	if len(args) > 0 && !strings.HasPrefix(args[0], "-") {
		program, args = path.Base(args[0]), args[1:]
	}
	main := chooseMain(dir, hints, program, s.name)
	for module = main; main != "" && module != filepath.Dir(module); module = filepath.Dir(module) {
		if isFile(filepath.Join(module, "go.mod")) {
			return module, dotted(relativeTo(module, main)), s.allOnHost(args, module)
		}
	}
	return "", "", nil
}

// chooseMain narrows the main packages below dir to one: by the words that build it, then by its
// name. It returns "" if that fails.
func chooseMain(dir string, built []string, names ...string) string {
	if len(built) == 0 && !isFile(filepath.Join(dir, "go.mod")) {
		return ""
	}
	mains := mainPackages(dir)
	narrow := func(fits func(main string) bool) {
		if slices.ContainsFunc(mains, fits) {
			mains = slices.DeleteFunc(mains, func(main string) bool { return !fits(main) })
		}
	}
	narrow(func(main string) bool {
		return slices.ContainsFunc(built, func(word string) bool {
			word = filepath.Join(dir, word)
			return word == main || strings.HasSuffix(word, ".go") && filepath.Dir(word) == main
		})
	})
	for _, name := range names {
		narrow(func(main string) bool { return filepath.Base(main) == name })
	}
	if len(mains) != 1 {
		return ""
	}
	return mains[0]
}

func mainPackages(dir string) (mains []string) {
	files, _ := filesBelow(dir)
	for _, file := range files {
		if strings.HasSuffix(file, ".go") {
			f, err := parser.ParseFile(token.NewFileSet(), file, nil, parser.PackageClauseOnly)
			if err == nil && f.Name.Name == "main" {
				mains = append(mains, filepath.Dir(file))
			}
		}
	}
	return slices.Compact(mains)
}

func dotted(rel string) string {
	if strings.HasPrefix(rel, ".") {
		return rel
	}
	return "./" + rel
}

// interpreters report whether this machine seems to have the packages of the project in a folder.
var interpreters = map[string]func(dir string) bool{
	"node": hasNodeModules, "npm": hasNodeModules, "yarn": hasNodeModules, "pnpm": hasNodeModules,
	"bun": hasNodeModules, "python": hasPythonClient, "python3": hasPythonClient,
}

func hasNodeModules(dir string) bool {
	_, err := os.Stat(filepath.Join(dir, "node_modules"))
	return err == nil || !isFile(filepath.Join(dir, "package.json"))
}

func hasPythonClient(dir string) bool {
	probe := exec.Command("python3", "-c", "import nats")
	probe.Dir = "/" // where it imports no code of the project
	return !isFile(filepath.Join(dir, "requirements.txt")) && !isFile(filepath.Join(dir, "pyproject.toml")) ||
		probe.Run() == nil
}

// hostCommand returns the command of a service if this machine can run it. Commands for a shell
// stay in their container, whose files they may change.
func (s service) hostCommand() (dir string, words []string) {
	if dir = s.sourceDir(); dir == "" || len(s.command) < 2 {
		return "", nil
	}
	words = s.allOnHost(s.command, dir)
	if words[0] = path.Base(words[0]); words[0] == "python" {
		words[0] = "python3"
	}
	isBuilt := func(word string) bool { return sourceFile.MatchString(word) && !isFile(filepath.Join(dir, word)) }
	installed := interpreters[words[0]]
	if _, err := exec.LookPath(words[0]); err != nil || installed == nil || !installed(dir) ||
		slices.ContainsFunc(words, isBuilt) {
		return "", nil
	}
	return dir, words
}

// containerScript ties a container to a process. 'docker run' cannot pass SIGKILL on.
const containerScript = `#!/usr/bin/env bash
# 'docker run' on the host's network. The container ends with this process, even if that is killed.
name=chaos-app-$$-$RANDOM
set -m # gives the watcher a process group of its own
(
	while kill -0 $$; do sleep 0.05; done
	docker rm --force "$name"
) </dev/null >/dev/null 2>&1 &
set +m
exec docker run --rm --init --network host --name "$name" --env NATS_URL \
	${NATS_CA:+--env NATS_CA --volume "$NATS_CA:$NATS_CA:ro"} "$@"
`

func (d *Draft) dockerCommand(name string, s service) string {
	image, build := s.spec.Image, ""
	if s.spec.Build != nil {
		image = "chaos-app-" + name
		build = commandLine(d.dockerBuild(image, s.spec.Build)) + " && "
	}
	words := []string{"exec", "bash", dotted(d.rel(d.side.write("container.sh", containerScript)))}
	for _, name := range slices.Sorted(maps.Keys(s.env)) {
		words = append(words, "-e", name)
	}
	for _, m := range s.volumes {
		if m.source != "" {
			words = append(words, "-v", "${PWD}/"+d.rel(m.source)+":"+m.target+":ro")
		}
	}
	if s.spec.WorkingDir != "" {
		words = append(words, "-w", s.spec.WorkingDir)
	}
	if len(s.spec.Entrypoint) > 0 {
		words = append(words, "--entrypoint=")
	}
	return build + commandLine(slices.Concat(words, []string{image}, s.spec.Entrypoint, s.spec.Command))
}

func (d *Draft) dockerBuild(image string, b *types.BuildConfig) []string {
	file := dockerfileOf(b)
	if b.DockerfileInline != "" {
		file = d.side.write(image+".Dockerfile", b.DockerfileInline)
	}
	words := []string{"docker", "build", "-q", "-t", image, "-f", d.rel(file)}
	if b.Target != "" {
		words = append(words, "--target", b.Target)
	}
	args := b.Args.ToMapping()
	for _, name := range slices.Sorted(maps.Keys(args)) {
		words = append(words, "--build-arg", name+"="+d.secrets.hide(name, args[name]))
	}
	return append(words, dotted(d.rel(b.Context)))
}

var (
	plainWord = regexp.MustCompile(`^[\w./:=@,+-]+$`)
	special   = regexp.MustCompile(reference.String() + "|[$`\"\\\\]")
)

// commandLine quotes words for sh, which then expands nothing but ${NAME}.
func commandLine(words []string) string {
	var quoted []string
	for _, word := range words {
		if !plainWord.MatchString(word) {
			word = `"` + special.ReplaceAllStringFunc(word, func(s string) string {
				if len(s) > 1 {
					return s
				}
				return `\` + s
			}) + `"`
		}
		quoted = append(quoted, word)
	}
	return strings.Join(quoted, " ")
}
