package discover

import (
	"cmp"
	"fmt"
	"path/filepath"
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
	Name    string `yaml:"name,omitempty"`
	Go      string `yaml:"go,omitempty"`
	Run     string `yaml:"run,omitempty"`
	Restart string `yaml:"restart,omitempty"`
}

func (d *Draft) addApplications(p *project) {
	var all []source
	var names, guessed []string
	services := p.applications()
	for _, s := range services {
		all = append(all, p.sourceOf(s))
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
	isOwn := func(s service) bool { return s.isSurelyClient() || s.spec.Build != nil || p.codeOf(s).usesNATS }
	if guessed == nil && !slices.ContainsFunc(services, isOwn) {
		programs = d.addPrograms(p)
	}
	switch {
	case len(programs) > 0:
		all = programs
	case guessed != nil:
		d.note(Guessed, "the application: %s; the image of %s may have the code in %s, and a run sees whether it connects",
			some(names), some(guessed), filepath.Base(p.codeRoot())+"/")
	case len(all) > 0:
		d.note(Found, "the application: %s", some(names))
	default:
		d.noteClients(p)
		return
	}
	hasServices := slices.ContainsFunc(p.others, func(s service) bool { return !s.isApart() })
	if hasServices || slices.ContainsFunc(all, func(s source) bool { return !s.readsURL }) {
		d.application.Compose = d.composeKeys(p)
	}
	all = append(all, p.otherSources(d.application.Compose)...)
	d.application.drafts = d.draftDrive(all) + draftVerify(p.others)
}

// projectKeys names the files, the profiles and the servers.
func (d *Draft) projectKeys(p *project) *composeKeys {
	keys := &composeKeys{Profiles: p.profiles}
	for _, path := range p.paths {
		keys.Files = append(keys.Files, d.rel(path))
	}
	for _, s := range d.servers() {
		address := fmt.Sprintf("%s:%s:%s", s.name, cmp.Or(s.port, "4222"), cmp.Or(s.monitor, "8222"))
		keys.NATS = slices.Compact(append(keys.NATS, strings.TrimSuffix(strings.TrimSuffix(address, ":8222"), ":4222")))
	}
	return keys
}

// composeKeys also chooses the services, and reports that choice.
func (d *Draft) composeKeys(p *project) *composeKeys {
	keys := d.projectKeys(p)
	keys.Without = d.leaveOut(p)
	var idle, doubtful []string
	for _, s := range p.started(keys) {
		// Infrastructure may have the address of a server and no work for it.
		expected := slices.ContainsFunc(p.servers, func(server service) bool { return p.source.Uses(s.name, server.name) })
		if toolImage.MatchString(s.image) || s.role == noClient && expected {
			idle, d.application.idle = append(idle, s.name), append(d.application.idle, strconv.Quote(s.name))
		} else if expected && !s.isClient() {
			doubtful = append(doubtful, s.name)
		}
	}
	if len(doubtful) > 0 {
		d.note(ToDo, "add %s to 'checks.unjudged' unless they use NATS: a run waits for them to connect",
			strings.Join(doubtful, ", "))
	}
	if len(idle) > 0 {
		d.note(Guessed, "services that run and are not judged: %s", some(idle))
	}
	if len(keys.Profiles) > 0 {
		d.note(Found, "the profiles to start: %s", some(keys.Profiles))
	}
	d.noteRestarts(p)
	d.override(p, keys)
	return keys
}

// started lists the services that a run starts, without the servers. keys may be nil.
func (p *project) started(keys *composeKeys) []service {
	return slices.DeleteFunc(slices.Clone(p.others), func(s service) bool {
		return keys == nil || slices.Contains(keys.Without, s.name)
	})
}
