package discover

import (
	"encoding/json"
	"fmt"
	"maps"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/template"
	"github.com/compose-spec/compose-go/v2/types"
	"github.com/mattn/go-shellwords"

	"github.com/unibus/unibus/sut/spelling"
)

// This file helps 'chaos init' to understand a Compose project. It approximates what a service's Dockerfile builds,
// without running Docker. It follows FROM, ARG, ENV, WORKDIR, COPY, ADD, CMD and ENTRYPOINT, which is enough to find a
// server's command and configuration and a client's source code.

// stage is what a Dockerfile reveals about one build stage. Copied files are represented as the container's mounts,
// which map a path in the container to a local file.
type stage struct {
	container
	entrypoint []string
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
	s := stage{container: container{env: map[string]string{}}}
	stageName := "" // from "FROM image AS name", or else the image
	earlier := map[string]stage{}
	args := b.Args.ToMapping()
	lookUp := func(name string) (string, bool) {
		if value, ok := args[name]; ok {
			return value, true
		}
		return types.Mapping(s.env).Resolve(name)
	}
	for line := range strings.Lines(strings.ReplaceAll(text, "\\\n", " ")) {
		verb, rest, _ := strings.Cut(strings.TrimSpace(line), " ")
		if err := budget.Add(rest, args, s.env); err != nil {
			return s, fmt.Errorf("%s: %w", file, err)
		}
		expanded, _ := template.SubstituteWithOptions(rest, lookUp, template.WithoutLogging)
		if len(expanded) > maxLine {
			if len(expanded) > len(rest) {
				return s, fmt.Errorf("%s: variables expand a line to more than the limit of %d KiB", file, maxLine>>10)
			}
			continue // it was written that long, which is no error, but too slow to split
		}
		words, _ := shellwords.Parse(expanded) // a line that only a shell can parse yields no words
		operands := slices.DeleteFunc(words, func(w string) bool { return strings.HasPrefix(w, "--") })
		switch verb = strings.ToUpper(verb); {
		case verb == "CMD":
			s.command = execForm(rest)
		case verb == "ENTRYPOINT":
			s.entrypoint = execForm(rest)
		case len(operands) == 0: // nothing to interpret
		case copyFromStage.MatchString(rest):
			s.inheritInputs(earlier[copyFromStage.FindStringSubmatch(rest)[1]])
		case verb == "ARG":
			args.Merge(types.NewMapping(operands)) // keeps existing values, so the service's build arguments win
		case verb == "FROM" && b.Target != "" && stageName == b.Target: // the target stage has just ended
			return s, nil
		case verb == "FROM":
			earlier[stageName] = s
			s = nextStage(operands[0], earlier)
			stageName = operands[len(operands)-1]
		default:
			s.apply(verb, operands, b.Context)
		}
	}
	return s, nil
}

var copyFromStage = regexp.MustCompile(`--from=(\S*)`)

// maxLine limits the length of a line that is split into words, because splitting takes quadratic time.
const maxLine = 1 << 16

// nextStage returns the stage that "FROM image" starts. image may name an earlier stage.
func nextStage(image string, earlier map[string]stage) stage {
	next, ok := earlier[image]
	if !ok {
		next.container = container{image: image, env: map[string]string{}}
	}
	next.env = maps.Clone(next.env)
	next.mounts = slices.Clone(next.mounts)
	return next
}

// inheritInputs handles "COPY --from". It assumes that the copied files derive from everything that the stage from took
// from the build context. from is empty if the instruction names an image instead of a stage.
func (s *stage) inheritInputs(from stage) {
	s.copiedPaths = slices.Compact(slices.Sorted(slices.Values(slices.Concat(s.copiedPaths, from.copiedPaths))))
	s.copiesUnknown = s.copiesUnknown || from.copiesUnknown || from.copiedPaths == nil
}

// apply applies a WORKDIR, ENV, COPY or ADD instruction, and ignores any other.
func (s *stage) apply(verb string, operands []string, context string) {
	last := len(operands) - 1
	switch {
	case verb == "WORKDIR":
		s.workdir = s.abs(operands[0])
	case verb == "ENV" && !strings.Contains(operands[0], "="):
		s.env[operands[0]] = strings.Join(operands[1:], " ")
	case verb == "ENV":
		maps.Copy(s.env, types.NewMapping(operands))
	case verb == "COPY" || verb == "ADD":
		for _, pattern := range operands[:last] {
			sources, _ := filepath.Glob(filepath.Join(context, pattern)) // an invalid pattern matches nothing
			s.copiedPaths = slices.Concat(s.copiedPaths, sources)
			s.copiesUnknown = s.copiesUnknown || sources == nil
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
