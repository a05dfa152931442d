package discover

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/compose-spec/compose-go/v2/template"
	"github.com/compose-spec/compose-go/v2/types"

	"github.com/unibus/unibus/sut/base/spelling"
)

// This file helps 'chaos init' to understand a Compose project. It approximates what a service's Dockerfile builds,
// without running Docker. It follows FROM, ARG, ENV, WORKDIR, COPY, ADD, EXPOSE, CMD and ENTRYPOINT, which is enough to
// find a server's command and configuration and a client's source code and port. RUN is only searched for mentions
// of the server's configuration (see imagefiles.go).

// stage is what a Dockerfile reveals about one build stage. Copied files are represented as the container's mounts,
// which map a path in the container to a local file.
type stage struct {
	container
	entrypoint   []string
	setsCommand  bool          // its command comes from a CMD in this stage, not from the stage it is based on
	args         types.Mapping // the build arguments that it has declared with ARG
	exposedPorts []string
	buildInputs
}

// buildInputs lists what a stage copies from the build context, directly or through other stages.
type buildInputs struct {
	copiedPaths   []string
	copiesUnknown bool // it copies something that is not in the context, such as a compiled program
}

func dockerfileOf(b *types.BuildConfig) string {
	if filepath.IsAbs(b.Dockerfile) {
		return b.Dockerfile
	}
	return filepath.Join(b.Context, b.Dockerfile)
}

// imageOf returns the build stage that a service runs. The stage is empty if the Dockerfile is missing.
func imageOf(spec types.ServiceConfig) (stage, error) {
	b := spec.Build
	if b == nil {
		return stage{container: container{image: spec.Image, env: map[string]string{}}}, nil
	}
	if b.DockerfileInline != "" || !isFile(dockerfileOf(b)) {
		return readDockerfile(b, "dockerfile_inline", b.DockerfileInline)
	}
	text, err := spelling.ReadFile(dockerfileOf(b), maxFileBytes)
	if err != nil {
		return stage{}, err
	}
	return readDockerfile(b, dockerfileOf(b), string(text))
}

// readDockerfile returns the build's target stage, or the last stage if there is no target. It limits variable
// expansion, which can grow exponentially. file is used only in errors.
func readDockerfile(b *types.BuildConfig, file, text string) (stage, error) {
	var budget spelling.Expansion // Add fails once the variables have expanded to too much text
	buildArgs := b.Args.ToMapping()
	globalArgs := types.Mapping{}
	// The instructions before the first FROM are read as a stage whose build arguments are the global ones.
	s := &stage{container: container{env: map[string]string{}}, args: globalArgs}
	stages := map[string]*stage{} // by index and by lower-case name
	stageCount := 0
	for _, in := range readInstructions(text) {
		scope := s
		if in.verb == "FROM" {
			if stages[strings.ToLower(b.Target)] != nil { // the target stage has just ended
				break
			}
			scope = &stage{args: globalArgs} // FROM does not see the previous stage's variables
		}
		expanded, err := scope.expand(in, &budget)
		if err != nil {
			return stage{}, fmt.Errorf("%s: %w", file, err)
		}
		switch operands := expanded.operands(); {
		case in.verb == "CMD":
			s.command = execForm(in.args)
			s.setsCommand = true
		case in.verb == "ENTRYPOINT":
			s.entrypoint = execForm(in.args)
			if !s.setsCommand { // as in Docker, a new entrypoint discards an inherited command
				s.command = nil
			}
		case in.verb == "RUN":
			// Expansion yields "" for syntax that only a shell knows.
			s.opaqueSteps = append(s.opaqueSteps, cmp.Or(expanded.args, in.args))
			for _, doc := range in.heredocs {
				s.opaqueSteps = append(s.opaqueSteps, doc.body)
			}
		case len(operands) == 0: // nothing to interpret
		case in.verb == "FROM":
			s = nextStage(operands[0], stages)
			stages[strconv.Itoa(stageCount)] = s
			stageCount++
			if len(operands) == 3 { // FROM image AS name
				stages[strings.ToLower(operands[2])] = s
			}
		case in.verb == "ARG":
			s.declareArgs(operands, buildArgs, globalArgs)
		case in.verb == "COPY" && in.flags["from"] != "":
			s.inheritInputs(stages[strings.ToLower(expanded.flags["from"])])
			s.addOpaqueCopy(operands[:len(operands)-1], operands[len(operands)-1])
		default:
			s.apply(in, operands, b.Context)
		}
	}
	return *s, nil
}

// expand returns the instruction with the stage's variables substituted in its arguments and flags.
func (s *stage) expand(in instruction, budget *spelling.Expansion) (instruction, error) {
	args, err := s.expandText(in.args, budget)
	if err != nil {
		return instruction{}, err
	}
	in.args = args
	in.flags = maps.Clone(in.flags)
	for name, value := range in.flags {
		if in.flags[name], err = s.expandText(value, budget); err != nil {
			return instruction{}, err
		}
	}
	return in, nil
}

func (s *stage) expandText(text string, budget *spelling.Expansion) (string, error) {
	if err := budget.Add(text, s.args, s.env); err != nil {
		return "", err
	}
	lookUp := func(name string) (string, bool) {
		if value, ok := s.env[name]; ok { // ENV overrides an ARG of the same name
			return value, true
		}
		return s.args.Resolve(name)
	}
	expanded, _ := template.SubstituteWithOptions(text, lookUp, template.WithoutLogging)
	if len(expanded) > max(maxLine, len(text)) { // a line that was written that long is no error
		return "", fmt.Errorf("variables expand a line to more than the limit of %d KiB", maxLine>>10)
	}
	return expanded, nil
}

// declareArgs applies an ARG instruction. The service's build arguments override the instruction's defaults, and an
// argument without a default takes the value that it was given before the first FROM.
func (s *stage) declareArgs(operands []string, buildArgs, globalArgs types.Mapping) {
	for _, operand := range operands {
		name, defaultValue, hasDefault := strings.Cut(operand, "=")
		if value, ok := buildArgs[name]; ok {
			s.args[name] = value
		} else if hasDefault {
			s.args[name] = defaultValue
		} else if value, ok := globalArgs[name]; ok {
			s.args[name] = value
		}
	}
}

// nextStage returns the stage that "FROM image" starts. image may name an earlier stage.
func nextStage(image string, earlier map[string]*stage) *stage {
	base, ok := earlier[strings.ToLower(image)]
	if !ok {
		return &stage{container: container{image: image, env: map[string]string{}}, args: types.Mapping{}}
	}
	next := *base
	next.setsCommand = false
	next.args = maps.Clone(base.args)
	next.env = maps.Clone(base.env)
	next.mounts = slices.Clone(base.mounts)
	next.opaqueSteps = slices.Clone(base.opaqueSteps)
	return &next
}

// inheritInputs handles "COPY --from". It assumes that the copied files derive from everything that the stage from took
// from the build context. from is nil if the instruction names an image instead of a stage.
func (s *stage) inheritInputs(from *stage) {
	if from == nil {
		s.copiesUnknown = true
		return
	}
	s.copiedPaths = slices.Compact(slices.Sorted(slices.Values(slices.Concat(s.copiedPaths, from.copiedPaths))))
	s.copiesUnknown = s.copiesUnknown || from.copiesUnknown || from.copiedPaths == nil
}

var tarArchive = regexp.MustCompile(`\.(tar(\.\w+)?|tgz)$`)

// apply applies a WORKDIR, EXPOSE, ENV, COPY or ADD instruction, and ignores any other.
func (s *stage) apply(in instruction, operands []string, context string) {
	last := len(operands) - 1
	switch verb := in.verb; {
	case verb == "WORKDIR":
		s.workdir = s.abs(operands[0])
	case verb == "EXPOSE":
		s.exposedPorts = slices.Concat(s.exposedPorts, tcpPorts(operands))
	case verb == "ENV" && !strings.Contains(operands[0], "="):
		s.env[operands[0]] = strings.Join(operands[1:], " ")
	case verb == "ENV":
		maps.Copy(s.env, types.NewMapping(operands))
	case verb == "COPY" || verb == "ADD":
		for _, doc := range in.heredocs {
			s.addHeredocCopy(doc, operands[last])
		}
		for _, pattern := range operands[:last] {
			sources, _ := filepath.Glob(filepath.Join(context, pattern)) // an invalid pattern matches nothing
			s.copiedPaths = slices.Concat(s.copiedPaths, sources)
			s.copiesUnknown = s.copiesUnknown || sources == nil
			// Without sources, the pattern is a URL or a file that is generated before the build. ADD unpacks an archive.
			if sources == nil || verb == "ADD" && tarArchive.MatchString(pattern) {
				s.addOpaqueCopy([]string{pattern}, operands[last])
			}
			for _, source := range sources {
				m := mount{target: s.abs(operands[last]), source: source}
				if isFile(source) { // the target may be a folder or the file's new name, so record both
					s.mounts = append(s.mounts, mount{target: path.Join(m.target, path.Base(source)), source: source})
				}
				s.mounts = append(s.mounts, m)
			}
		}
	}
}

// tcpPorts returns the TCP ports among the operands of EXPOSE. A range such as 8000-8002 yields its first port.
func tcpPorts(operands []string) (ports []string) {
	for _, operand := range operands {
		portRange, protocol, _ := strings.Cut(operand, "/")
		if protocol == "" || strings.EqualFold(protocol, "tcp") {
			first, _, _ := strings.Cut(portRange, "-")
			ports = append(ports, first)
		}
	}
	return ports
}

// execForm converts the operand of CMD or ENTRYPOINT to an argument list. It uses 'sh -c' only for shell
// syntax.
func execForm(line string) (words []string) {
	if json.Unmarshal([]byte(line), &words) == nil {
		return words
	}
	if !strings.ContainsAny(line, "$&|;<>'\"`") {
		return strings.Fields(line)
	}
	return []string{"sh", "-c", line}
}
