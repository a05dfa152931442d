package discover

import (
	"bytes"
	"context"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"
)

// This file helps 'chaos init' with Compose services that run a prebuilt image, which nothing links to the source code
// in the repository. It guesses that a service is a NATS client if its name, image name or port matches a directory
// with NATS client code. For example, if worker/main.py imports nats, a service with the image acme/worker is probably
// a client.

// clientCode summarises the NATS client code in a source tree.
type clientCode struct {
	// names lists the base names of the client files and their parent directories. ports lists the ports that
	// Dockerfiles in those directories expose.
	names, ports []string
	inGo         bool
	inNetwork    bool // some code has a server address that only containers can resolve
}

// readClientCode scans the Compose project's source tree for files that import a NATS client library.
func (p *project) readClientCode() (c clientCode) {
	for file, text := range sourceFiles(p.codeRoot()) {
		// p.servers are the services that run nats-server. overNATS excludes their MQTT and WebSocket addresses.
		c.inNetwork = c.inNetwork || slices.ContainsFunc(p.servers, func(server service) bool {
			return slices.Contains(server.protocolsIn(string(text)), overNATS)
		})
		inGo := bytes.Contains(text, []byte(`"`+goClient)) // the start of a quoted import path of nats.go
		if !inGo && !importsClient.Match(text) {
			continue
		}
		c.inGo = c.inGo || inGo
		c.names = append(c.names, strings.TrimSuffix(filepath.Base(file), filepath.Ext(file)))
		for dir := file; dir != p.codeRoot(); {
			dir = filepath.Dir(dir)
			c.names = append(c.names, filepath.Base(dir))
			// An unreadable Dockerfile exposes nothing.
			hints, _ := readBuildHints(&types.BuildConfig{Context: dir, Dockerfile: "Dockerfile"})
			c.ports = append(c.ports, hints.exposedPorts...)
		}
	}
	return c
}

// mayBeInImageOf reports whether a service's prebuilt image may contain the client code.
func (c clientCode) mayBeInImageOf(spec types.ServiceConfig) bool {
	s := service{container: container{image: spec.Image}, spec: spec}
	image, _, _ := strings.Cut(path.Base(spec.Image), ":")
	exposed := func(p types.ServicePortConfig) bool { return slices.Contains(c.ports, strconv.Itoa(int(p.Target))) }
	if spec.Build != nil || s.isServer() || s.isTool() || s.isDatabase() {
		return false
	}
	named := slices.Contains(c.names, image) || slices.Contains(c.names, spec.Name)
	return named || slices.ContainsFunc(spec.Ports, exposed)
}

// withGuessedImages marks the services whose image may contain client code as likely clients, and activates
// their profiles. It does nothing if p already has a certain client. It may modify p.
func (p *project) withGuessedImages(ctx context.Context) *project {
	if p.completeness() == hasSureClient {
		return p
	}
	code := p.readClientCode()
	if code.inGo && !code.inNetwork { // a run can build the Go code and start it on this machine instead
		return p
	}
	all := p.AllServices()
	for _, name := range p.DisabledServiceNames() {
		if spec := all[name]; code.mayBeInImageOf(spec) && !spec.HasProfile(p.profiles) {
			p = p.withProfile(ctx, spec.Profiles[0])
		}
	}
	for i, s := range p.otherServices { // the services that are not servers
		if code.mayBeInImageOf(s.spec) {
			p.guessedClients = append(p.guessedClients, s.name)
			p.otherServices[i].likelihood = max(s.likelihood, likelyClient) // never lower a likelihood
		}
	}
	return p
}
