package discover

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/unibus/unibus/scenarios/runner"
)

// This file asks Docker about the image of each Compose service that may run nats-server. Only Docker knows what a
// Dockerfile builds, because RUN, .dockerignore and the base image all affect the result.
//
//   - A stock image, such as nats:2.11, is not read. Its command and configuration are known, so it needs no Docker.
//   - Any other prebuilt image is read if the engine has it.
//   - A service with 'build' is built if the hints in its Dockerfile suggest a server.
//
// No image is pulled. If a server's image cannot be read, the experiment does not run until the user has fixed the
// cause or supplied the server's configuration.

// Docker builds and reads images. [runner.ImageReader] implements it, and documents the methods.
type Docker interface {
	Inspect(ctx context.Context, name string) (runner.Image, error)
	Build(ctx context.Context, project *types.Project, build types.BuildConfig) (runner.Image, error)
	ReadFile(ctx context.Context, imageID, name string, limit int64) ([]byte, error)
}

var (
	// officialImage matches the official image, also on a mirror. stockImage matches Bitnami's image too.
	officialImage = regexp.MustCompile(`^((index\.)?docker\.io/|(.*/)?library/)?nats([:@]|$)`)
	stockImage    = regexp.MustCompile(officialImage.String() + `|(^|/)bitnami(legacy)?/nats([:@]|$)`)
)

// serviceImage is what is known about the image of a service.
type serviceImage struct {
	runner.Image        // zero unless the image was read
	name         string // for a service with 'build', the name of the base image
	hints        buildHints
	files        *imageFiles // nil unless the image was read
	hasServer    bool        // the image is known to start nats-server, or its Dockerfile suggests so
	err          error       // why an image that may have a server was not read
}

// imageCache remembers images, because many candidate projects are tried with the same services.
type imageCache struct {
	docker Docker
	known  map[string]serviceImage
}

// imageOf returns the image of a service of the project p.
func (c *imageCache) imageOf(ctx context.Context, p *types.Project, spec types.ServiceConfig) (serviceImage, error) {
	build := spec.Build
	for _, name := range p.ServiceNames() { // another service may build the image
		if other := p.Services[name]; build == nil && cmp.Or(other.Image, p.Name+"-"+name) == spec.Image {
			build = other.Build
		}
	}
	commandStartsServer := startsServer(slices.Concat(spec.Entrypoint, spec.Command)) || startsServer(spec.Command)
	buildKey, _ := json.Marshal(build) // cannot fail: the configuration has only plain values
	key := fmt.Sprint(spec.Image, commandStartsServer, string(buildKey))
	if image, ok := c.known[key]; ok {
		return image, nil
	}
	image := serviceImage{name: spec.Image}
	switch {
	case build != nil:
		hints, err := readBuildHints(build)
		if err != nil {
			return image, err
		}
		image = serviceImage{name: hints.base, hints: hints, hasServer: hints.startsServer || c.derivesFromServer(ctx, hints)}
		if commandStartsServer || image.hasServer || hints.suggestServer() {
			c.build(ctx, p, *build, &image)
		}
	case spec.Image != "" && !stockImage.MatchString(spec.Image):
		image = c.prebuilt(ctx, spec.Image)
	}
	c.known[key] = image
	return image, nil
}

// prebuilt reads an image that the project does not build.
func (c *imageCache) prebuilt(ctx context.Context, name string) serviceImage {
	image := serviceImage{name: name}
	image.Image, image.err = c.inspect(ctx, name)
	if image.err == nil {
		c.open(ctx, &image, "" /* no build context */)
	}
	return image
}

// inspect returns an image's settings. If the engine lacks the image, the error says how to get it.
func (c *imageCache) inspect(ctx context.Context, name string) (runner.Image, error) {
	image, err := c.docker.Inspect(ctx, name)
	if errors.Is(err, fs.ErrNotExist) {
		return image, missingImageError(name)
	}
	return image, err
}

// missingImageError is the name of an image that the engine lacks.
type missingImageError string

func (name missingImageError) Error() string {
	return fmt.Sprintf("the image %s is not on this machine; get it with 'docker pull %[1]s'", string(name))
}

// derivesFromServer reports whether the base image of a build is on this machine and runs nats-server.
func (c *imageCache) derivesFromServer(ctx context.Context, hints buildHints) bool {
	if hints.base == "" || hints.base == "scratch" || serverImage.MatchString(hints.base) {
		return false // the name is enough to decide
	}
	return c.prebuilt(ctx, hints.base).hasServer
}

// build builds and reads an image. It sets image.err if it cannot.
func (c *imageCache) build(ctx context.Context, p *types.Project, build types.BuildConfig, image *serviceImage) {
	if image.hints.dockerfile == "" {
		image.err = fmt.Errorf("%s is missing", dockerfileOf(&build))
		return
	}
	var missingBase error
	dockerfile := image.hints.dockerfile
	for _, written := range slices.Sorted(maps.Keys(image.hints.images)) {
		name := image.hints.images[written]
		if name == "scratch" || build.AdditionalContexts[name] != "" {
			continue
		}
		_, err := c.inspect(ctx, name)
		if errors.Is(err, missingImageError(name)) && name == image.name && officialImage.MatchString(name) {
			missingBase = err
			dockerfile = withEmptyBase(dockerfile, written, name)
		} else if err != nil {
			image.err = err
			return
		}
	}
	if missingBase != nil {
		build.DockerfileInline = dockerfile
	}
	if image.Image, image.err = c.docker.Build(ctx, p, build); image.err != nil {
		image.err = cmp.Or(missingBase, image.err) // a step such as RUN needs the real base image
		return
	}
	if missingBase != nil {
		inheritOfficialCommand(&image.Image, image.name)
	}
	c.open(ctx, image, build.Context)
	image.files.lacksStockFiles = missingBase != nil
}

// open gives access to the files of an image whose settings have been read, and finds out whether it has a server.
func (c *imageCache) open(ctx context.Context, image *serviceImage, buildContext string) {
	id := image.ID
	contents := map[string][]byte{} // by path
	image.files = &imageFiles{buildContext: buildContext, read: func(name string, limit int64) ([]byte, error) {
		if content, ok := contents[name]; ok {
			return content, nil
		}
		content, err := c.docker.ReadFile(ctx, id, name, limit)
		if err == nil {
			contents[name] = content
		}
		return content, err
	}}
	image.hasServer = startsServer(slices.Concat(image.Entrypoint, image.Command)) || startsServer(image.Command)
}

// withEmptyBase replaces the official image in a Dockerfile's FROM instructions with an empty image that has the same
// folders. Docker can then carry out COPY, WORKDIR and CMD without the official image, whose content is known anyway.
// written is the image's spelling in the Dockerfile, and name the image's name.
func withEmptyBase(dockerfile, written, name string) string {
	from := regexp.MustCompile(`(?im)^([ \t]*FROM[ \t]+(?:--\S+[ \t]+)*)"?` + regexp.QuoteMeta(written) +
		`"?([ \t]+AS[ \t]+\S+)?[ \t\r]*$`)
	replacement := "${1}scratch${2}"
	if isAlpine(name) { // "COPY a.conf /etc/nats" would otherwise create a file of that name
		replacement += "\nWORKDIR /etc/nats\nWORKDIR /usr/local/bin\nWORKDIR /"
	}
	return from.ReplaceAllString(dockerfile, replacement)
}

// inheritOfficialCommand gives an image that was built by [withEmptyBase] what it would inherit from the official image
// base. As in Docker, an entrypoint of its own discards the inherited command too.
func inheritOfficialCommand(image *runner.Image, base string) {
	if image.Entrypoint != nil {
		return
	}
	command := []string{"--config", scratchConfig}
	image.Entrypoint = []string{"/nats-server"}
	if isAlpine(base) {
		command = []string{"nats-server", "--config", alpineConfig}
		image.Entrypoint = []string{"/usr/local/bin/" + entrypointScript}
	}
	if image.Command == nil {
		image.Command = command
	}
}

// isServer reports whether the service runs nats-server.
func (s service) isServer() bool {
	if s.container.isServer() || startsServer(s.spec.Command) {
		return true
	}
	onlySetsFlags := s.spec.Entrypoint == nil && (len(s.spec.Command) == 0 || strings.HasPrefix(s.spec.Command[0], "-"))
	if s.fromImage.hasServer && onlySetsFlags {
		return true
	}
	if s.files == nil { // the image was not read, so only the hints can tell
		return s.fromImage.hasServer || s.fromImage.hints.mentionsServer && s.hasServerPort()
	}
	// Reading a program takes time, so it is done only for services that suggest a server.
	wasBuilt := s.files.buildContext != ""
	mayBeServer := wasBuilt || s.fromImage.hasServer || strings.Contains(s.image, "nats") || s.resemblesServer()
	return mayBeServer && s.programStartsServer()
}

// resemblesServer reports whether weak evidence suggests that the service runs nats-server.
func (s service) resemblesServer() bool {
	isNamedNATS := s.name == "nats" || s.name == "nats-server"
	return !s.isTool() && (isNamedNATS || s.hasServerPort() || s.fromImage.hints.mentionsServer)
}

func (s service) hasServerPort() bool {
	return slices.Contains(s.fromImage.hints.exposedPorts, "4222") || slices.Contains(s.spec.Expose, "4222") ||
		slices.ContainsFunc(s.spec.Ports, func(port types.ServicePortConfig) bool { return port.Target == 4222 })
}

func isAlpine(image string) bool { return strings.Contains(image, "alpine") }
