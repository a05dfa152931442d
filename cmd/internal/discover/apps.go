package discover

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// applicationSection has the keys about the application.
type applicationSection struct {
	Compose *composeKeys `yaml:"compose,omitempty"`
	Apps    []app        `yaml:"apps,omitempty"`

	drafts string   // of 'drive' and 'verify'
	idle   []string // quoted
}

type composeKeys struct {
	Files    []string `yaml:"files,flow"`
	Profiles []string `yaml:"profiles,omitempty,flow"`
	NATS     []string `yaml:"nats,flow"`
	Without  []string `yaml:"without,omitempty,flow"`
}

type app struct {
	Name string `yaml:"name"`
	Go   string `yaml:"go"`
}

var (
	// monitorImage matches what only watches, and toolImage what may also set NATS up.
	monitorImage = regexp.MustCompile(`nats-?(surveyor|top|ui|webui|dashboard|board|exporter)|/nui\b|^(prom|grafana)/`)
	toolImage    = regexp.MustCompile(`nats-?(box|cli|streaming)|curl`)
)

func (s service) isTool() bool {
	return monitorImage.MatchString(s.image) || toolImage.MatchString(s.image)
}

// applications lists the services that seem to be clients of NATS. A run sees which ones are.
func (p *project) applications() []service {
	return slices.DeleteFunc(slices.Clone(p.others), func(s service) bool {
		return s.isTool() || !p.isSurelyApplication(s) && !slices.ContainsFunc(p.servers, func(server service) bool {
			_, waits := s.spec.DependsOn[server.name]
			return waits
		})
	})
}

// isSurelyApplication reports whether a service has the project's own code, or the address of a server.
func (p *project) isSurelyApplication(s service) bool {
	return s.spec.Build != nil || slices.ContainsFunc(s.mounts, func(m mount) bool { return m.source == p.WorkingDir }) ||
		slices.ContainsFunc(p.servers, func(server service) bool { return p.uses(s.name, server.name) })
}

func (d *Draft) addApplications(p *project) {
	var all []source
	var names []string
	services := p.applications()
	for _, s := range services {
		all, names = append(all, sourceOf(s)), append(names, s.name)
	}
	switch {
	case p.doc.path == standardInput && len(all) > 0:
		d.note(ToDo, "name the files of %s in 'compose': a run cannot read the standard input again", some(names))
		return
	case p.doc.path == standardInput:
		return
	}
	var programs []source
	if !slices.ContainsFunc(services, p.isSurelyApplication) {
		programs = d.addPrograms(p.WorkingDir)
	}
	switch {
	case len(programs) > 0:
		all = programs
	case len(all) > 0:
		d.note(Found, "the application: %s", some(names))
	default:
		d.noteClients(p.WorkingDir)
		return
	}
	if len(p.others) > 0 || slices.ContainsFunc(all, func(s source) bool { return !s.readsURL }) {
		d.application.Compose = d.composeKeys(p)
	}
	d.application.drafts = d.draftDrive(all) + draftVerify(p.others)
}

func (d *Draft) composeKeys(p *project) *composeKeys {
	keys := &composeKeys{Profiles: p.profiles}
	for _, path := range p.paths {
		keys.Files = append(keys.Files, d.rel(path))
	}
	for _, s := range d.servers() {
		address := fmt.Sprintf("%s:%s:%s", s.name, cmp.Or(s.port, "4222"), cmp.Or(s.monitor, "8222"))
		keys.NATS = slices.Compact(append(keys.NATS, strings.TrimSuffix(strings.TrimSuffix(address, ":8222"), ":4222")))
	}
	for _, s := range p.others {
		if monitorImage.MatchString(s.image) {
			keys.Without = append(keys.Without, s.name)
		} else if s.isTool() {
			d.application.idle = append(d.application.idle, strconv.Quote(s.name))
		}
	}
	if len(keys.Without) > 0 {
		d.note(LeftOut, "services that only watch: %s", some(keys.Without))
	}
	return keys
}
