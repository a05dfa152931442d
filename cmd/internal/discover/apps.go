package discover

import (
	"cmp"
	"fmt"
	"path/filepath"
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
	monitorImage = regexp.MustCompile(`nats-?(surveyor|top|ui|webui|dashboard|board|exporter)|/nui\b|` +
		`(^|/)(prom|prometheus|grafana)/|/(cadvisor|node-exporter)\b`)
	toolImage = regexp.MustCompile(`nats-?(box|cli|streaming)|curl`)

	databaseImage = regexp.MustCompile(`(^|/)(postgres(ql)?|postgis|mysql|mariadb|mongo(db)?|redis|valkey)([:@]|$)`)
)

func (s service) isMonitor() bool { return monitorImage.MatchString(s.image) }
func (s service) isTool() bool    { return s.isMonitor() || toolImage.MatchString(s.image) }

// isDatabase reports whether a service runs the image of one. It may share an env_file with the application.
func (s service) isDatabase() bool { return s.spec.Build == nil && databaseImage.MatchString(s.image) }

// applications lists the services that seem to be clients of NATS. A run sees which ones are.
func (p *project) applications() []service {
	return slices.DeleteFunc(slices.Clone(p.others), func(s service) bool { return !p.isApplication(s) })
}

func (p *project) isApplication(s service) bool {
	// An address for another protocol explains why a service waits for a server.
	explained := slices.Contains(s.protocols, overMQTT) || slices.Contains(s.protocols, overWebSocket)
	likely := slices.Contains(p.guessed, s.name) || slices.ContainsFunc(p.servers, func(server service) bool {
		_, waits := s.spec.DependsOn[server.name]
		return waits || s.hasHost(server)
	})
	if s.isTool() || s.isDatabase() {
		return false
	}
	return p.isSurelyApplication(s) || likely && !explained
}

// isSurelyApplication reports whether a service has the project's own code, or the address of a server.
func (p *project) isSurelyApplication(s service) bool {
	mountsSource := slices.ContainsFunc(s.mounts, func(m mount) bool { return m.source == p.WorkingDir })
	if s.spec.Build != nil || mountsSource {
		return true
	}
	if s.protocols != nil {
		return slices.Contains(s.protocols, overNATS)
	}
	return slices.ContainsFunc(p.servers, func(server service) bool { return p.source.Uses(s.name, server.name) })
}

func (d *Draft) addApplications(p *project) {
	var all []source
	var names, guessed []string
	services := p.applications()
	for _, s := range services {
		found := sourceOf(s)
		found.sure = p.isSurelyApplication(s)
		all = append(all, found)
		if slices.Contains(p.guessed, s.name) {
			guessed = append(guessed, s.name)
		}
		names = append(names, s.name)
	}
	switch {
	case p.doc.path == standardInput && len(all) > 0:
		d.note(ToDo, "name the files of %s in 'compose': a run cannot read the standard input again", some(names))
		return
	case p.doc.path == standardInput:
		return
	}
	var programs []source
	if guessed == nil && !slices.ContainsFunc(services, p.isSurelyApplication) {
		programs = d.addPrograms(p)
	}
	switch {
	case len(programs) > 0:
		all = programs
	case guessed != nil:
		d.note(Guessed, "the application: %s; the image of %s may have the code in %s, and a run sees whether it connects",
			some(names), some(guessed), filepath.Base(p.WorkingDir)+"/")
	case len(all) > 0:
		d.note(Found, "the application: %s", some(names))
	default:
		d.noteClients(p)
		return
	}
	if len(p.others) > 0 || slices.ContainsFunc(all, func(s source) bool { return !s.readsURL }) {
		d.application.Compose = d.composeKeys(p)
	}
	d.application.drafts = d.draftDrive(all) + draftVerify(p.others)
}

func (d *Draft) composeKeys(p *project) *composeKeys {
	keys := &composeKeys{Profiles: p.profiles, Without: d.leaveOut(p)}
	for _, path := range p.paths {
		keys.Files = append(keys.Files, d.rel(path))
	}
	for _, s := range d.servers() {
		address := fmt.Sprintf("%s:%s:%s", s.name, cmp.Or(s.port, "4222"), cmp.Or(s.monitor, "8222"))
		keys.NATS = slices.Compact(append(keys.NATS, strings.TrimSuffix(strings.TrimSuffix(address, ":8222"), ":4222")))
	}
	for _, s := range p.others {
		// A tool or a database may have the address of a server and no work for it.
		idle := toolImage.MatchString(s.image) || (s.isMonitor() || s.isDatabase()) && slices.Contains(s.protocols, overNATS)
		if idle && !slices.Contains(keys.Without, s.name) {
			d.application.idle = append(d.application.idle, strconv.Quote(s.name))
		}
	}
	d.override(p, keys)
	return keys
}
