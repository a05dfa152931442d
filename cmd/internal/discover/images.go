package discover

import (
	"bytes"
	"context"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/unibus/unibus/sut/spelling"
)

// This file guesses which ready images have the code beside a project.

var exposes = regexp.MustCompile(`(?im)^\s*EXPOSE\s+(\d+)`)

// clientCode is what a folder shows of its clients of NATS.
type clientCode struct {
	names, ports []string // of their files and folders; that Dockerfiles in those folders expose
	inGo         bool
	inNetwork    bool // some code has an address of a server that only containers can resolve
}

func (p *project) readClientCode() (c clientCode) {
	for file, text := range sourceFiles(p.codeRoot()) {
		c.inNetwork = c.inNetwork || slices.ContainsFunc(p.servers, func(server service) bool {
			return slices.Contains(server.addressesIn(string(text)), overNATS)
		})
		inGo := bytes.Contains(text, []byte(`"`+goClient))
		if !inGo && !importsClient.Match(text) {
			continue
		}
		c.inGo = c.inGo || inGo
		c.names = append(c.names, strings.TrimSuffix(filepath.Base(file), filepath.Ext(file)))
		for dir := file; dir != p.codeRoot(); {
			dir = filepath.Dir(dir)
			c.names = append(c.names, filepath.Base(dir))
			c.ports = append(c.ports, exposedBy(filepath.Join(dir, "Dockerfile"))...)
		}
	}
	return c
}

func exposedBy(file string) (ports []string) {
	if isFile(file) {
		text, _ := spelling.ReadFile(file, maxFileBytes) // then it shows no port
		for _, m := range exposes.FindAllSubmatch(text, -1) {
			ports = append(ports, string(m[1]))
		}
	}
	return ports
}

func (c clientCode) mayBeIn(spec types.ServiceConfig) bool {
	s := service{container: container{image: spec.Image}, spec: spec}
	image, _, _ := strings.Cut(path.Base(spec.Image), ":")
	exposed := func(p types.ServicePortConfig) bool { return slices.Contains(c.ports, strconv.Itoa(int(p.Target))) }
	if spec.Build != nil || s.isServer() || s.isTool() || s.isDatabase() {
		return false
	}
	named := slices.Contains(c.names, image) || slices.Contains(c.names, spec.Name)
	return named || slices.ContainsFunc(spec.Ports, exposed)
}

// withGuesses returns the project with those services as its application, and with their profiles.
func (p *project) withGuesses(ctx context.Context) *project {
	if p.has() == hasApplication {
		return p
	}
	code := p.readClientCode()
	if code.inGo && !code.inNetwork { // a test builds that, and runs it on this machine
		return p
	}
	all := p.AllServices()
	for _, name := range p.DisabledServiceNames() {
		if spec := all[name]; code.mayBeIn(spec) && !spec.HasProfile(p.profiles) {
			p = p.withProfile(ctx, spec.Profiles[0])
		}
	}
	for i, s := range p.others {
		if code.mayBeIn(s.spec) {
			p.guessed, p.others[i].role = append(p.guessed, s.name), max(s.role, likelyClient)
		}
	}
	return p
}
