package discover

import (
	"cmp"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/unibus/unibus/sut/base/spelling"
)

// This file searches a Dockerfile's text for hints, as codescan.go searches source code. Building every image of a
// project could take very long, so the hints decide which images are worth building, and help to guess which services
// are NATS clients. They are approximate, and never supply a server's flags or configuration; see serviceimage.go.

// buildHints is what a text search of a Dockerfile suggests about its image.
type buildHints struct {
	dockerfile string            // the whole text
	base       string            // the image from which the final stage derives
	images     map[string]string // all images that the build needs, by their spelling in the Dockerfile

	mentionsServer bool // an instruction names the program nats-server
	startsServer   bool // CMD or ENTRYPOINT appears to start nats-server

	settings      []string // the operands of ENV, CMD and ENTRYPOINT, which may hold a server's address
	exposedPorts  []string
	copiedPaths   []string // the files and folders of the build context that COPY and ADD name
	copiesUnknown bool     // something that is not in the context is copied, such as a compiled program
}

var (
	dockerfileComment = regexp.MustCompile(`(?m)^[ \t]*#.*\n?`)
	lineContinuation  = regexp.MustCompile(`\\[ \t\r]*\n`)
	jsonPunctuation   = strings.NewReplacer(`"`, "", "'", "", "[", " ", "]", " ", ",", " ")
	// serverProgram matches nats-server as a file, package or download, but not as the host in a URL.
	serverProgram = regexp.MustCompile(`(^|[\s"]|[^/]/)nats-server($|[\s"/@=.-])`)
)

func dockerfileOf(b *types.BuildConfig) string {
	if filepath.IsAbs(b.Dockerfile) {
		return b.Dockerfile
	}
	return filepath.Join(b.Context, b.Dockerfile)
}

// readBuildHints searches the Dockerfile of a build, up to the end of the target stage. A missing Dockerfile gives no
// hints.
func readBuildHints(b *types.BuildConfig) (buildHints, error) {
	h := buildHints{dockerfile: b.DockerfileInline, images: map[string]string{}}
	if h.dockerfile == "" && isFile(dockerfileOf(b)) {
		text, err := spelling.ReadFile(dockerfileOf(b), maxFileBytes)
		if err != nil {
			return h, err
		}
		h.dockerfile = string(text)
	}
	args := types.Mapping{}
	stageBases := map[string]string{} // by lower-case stage name
	text := lineContinuation.ReplaceAllString(dockerfileComment.ReplaceAllString(h.dockerfile, ""), " ")
	for line := range strings.Lines(text) {
		words := strings.Fields(jsonPunctuation.Replace(line))
		operands := slices.DeleteFunc(slices.Clone(words), func(word string) bool { return strings.HasPrefix(word, "--") })
		if len(operands) < 2 {
			continue
		}
		verb := strings.ToUpper(operands[0])
		operands = operands[1:]
		h.mentionsServer = h.mentionsServer || verb != "ENV" && serverProgram.MatchString(line)
		switch verb {
		case "ARG":
			maps.Copy(args, types.NewMapping(operands))
			maps.Copy(args, b.Args.ToMapping())
		case "FROM":
			if _, targetEnded := stageBases[strings.ToLower(b.Target)]; targetEnded {
				return h, nil
			}
			h.addStage(operands, args, stageBases)
		case "ENV":
			h.settings = append(h.settings, operands...)
		case "CMD", "ENTRYPOINT":
			h.settings = append(h.settings, words[1:]...)
			h.startsServer = h.startsServer || startsServer(words[1:])
		case "EXPOSE":
			h.exposedPorts = append(h.exposedPorts, tcpPorts(operands)...)
		case "COPY", "ADD":
			if from := slices.IndexFunc(words, isFromFlag); from >= 0 {
				h.addCopyFrom(strings.TrimPrefix(words[from], "--from="), args, stageBases)
			} else {
				h.addCopy(b.Context, operands[:len(operands)-1], args)
			}
		}
	}
	return h, nil
}

// suggestServer reports whether the image may run nats-server, and is therefore worth building.
func (h *buildHints) suggestServer() bool {
	return h.mentionsServer || serverImage.MatchString(h.base) || slices.Contains(h.exposedPorts, "4222")
}

func isFromFlag(word string) bool { return strings.HasPrefix(word, "--from=") }

// expandArgs substitutes $NAME, ${NAME} and ${NAME:-DEFAULT} in word.
func expandArgs(word string, args types.Mapping) string {
	// The limits keep a hostile file from expanding to gigabytes. No image name or path comes near them.
	const longest = 1024
	return os.Expand(word[:min(len(word), longest)], func(reference string) string {
		name, fallback, _ := strings.Cut(reference, ":-")
		value := cmp.Or(args[name], fallback)
		return value[:min(len(value), longest)]
	})
}

// addStage records "FROM IMAGE [AS NAME]". It ignores other operands, such as Python's "from os import path".
func (h *buildHints) addStage(operands []string, args types.Mapping, stageBases map[string]string) {
	isNamed := len(operands) == 3 && strings.EqualFold(operands[1], "AS")
	if len(operands) != 1 && !isNamed {
		return
	}
	image := expandArgs(operands[0], args)
	if base, isStage := stageBases[strings.ToLower(image)]; isStage {
		h.base = base
	} else {
		h.base = image
		h.images[operands[0]] = image
		h.settings, h.exposedPorts = nil, nil
		h.startsServer = false
	}
	if isNamed {
		stageBases[strings.ToLower(operands[2])] = h.base
	}
}

// addCopyFrom records "COPY --from=SOURCE", in which the source is a stage's name or number, or an image.
func (h *buildHints) addCopyFrom(source string, args types.Mapping, stageBases map[string]string) {
	image := expandArgs(source, args)
	_, isStage := stageBases[strings.ToLower(image)]
	if _, err := strconv.Atoi(image); err != nil && !isStage {
		h.images[source] = image
		h.copiesUnknown = true
	}
	h.copiesUnknown = h.copiesUnknown || h.copiedPaths == nil
}

func (h *buildHints) addCopy(context string, patterns []string, args types.Mapping) {
	for _, pattern := range patterns {
		// An invalid pattern matches nothing.
		sources, _ := filepath.Glob(filepath.Join(context, expandArgs(pattern, args)))
		h.copiedPaths = append(h.copiedPaths, sources...)
		h.copiesUnknown = h.copiesUnknown || sources == nil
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
