package discover

import (
	"bytes"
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
	monitorImage = regexp.MustCompile(`nats-?(surveyor|top|ui|webui|dashboard|board|exporter)|/nui\b|^(prom|grafana)/`)
	toolImage    = regexp.MustCompile(`nats-?(box|cli|streaming)|curl`)
	notInName    = regexp.MustCompile(`[^a-z0-9]+`)
	mainPackage  = regexp.MustCompile(`(?m)^package main\b`)
)

func (s service) isTool() bool {
	return monitorImage.MatchString(s.image) || toolImage.MatchString(s.image)
}

// applications lists the services that seem to be clients of NATS. A run sees which ones are.
func (p *project) applications() []service {
	return slices.DeleteFunc(slices.Clone(p.others), func(s service) bool {
		return s.isTool() || s.spec.Build == nil && !slices.ContainsFunc(p.servers, func(server service) bool {
			_, waits := s.spec.DependsOn[server.name]
			return waits || p.uses(s.name, server.name)
		})
	})
}

func (d *Draft) addApplications(p *project) {
	var all []source
	var names []string
	for _, s := range p.applications() {
		all, names = append(all, sourceOf(s)), append(names, s.name)
	}
	switch {
	case p.doc.path == standardInput && len(all) > 0:
		d.note(ToDo, "name the files of %s in 'compose': a run cannot read the standard input again", some(names))
		return
	case p.doc.path == standardInput:
		return
	case len(all) > 0:
		d.note(Found, "the application: %s", some(names))
	default:
		all = d.addPrograms(p.WorkingDir)
	}
	if len(all) == 0 {
		return
	}
	if len(p.others) > 0 || slices.ContainsFunc(all, func(s source) bool { return !s.readsURL }) {
		d.application.Compose = d.composeKeys(p)
	}
	d.application.drafts = d.draftDrive(all) + draftVerify(p.others)
}

// addPrograms takes the Go programs beside a project that has no application.
func (d *Draft) addPrograms(dir string) (all []source) {
	var mains []string
	for file, text := range sourceFiles(dir) {
		if mainPackage.Match(text) && bytes.Contains(text, []byte(`"github.com/nats-io/nats.go`)) {
			mains = append(mains, filepath.Dir(file))
		}
	}
	for i, main := range slices.Compact(mains) {
		name := strings.Trim(notInName.ReplaceAllString(strings.ToLower(filepath.Base(main)), "-"), "-")
		if name == "" || slices.ContainsFunc(d.application.Apps, func(a app) bool { return a.Name == name }) {
			name = fmt.Sprint("app", i+1)
		}
		d.application.Apps = append(d.application.Apps, app{name, d.rel(main)})
		d.note(Guessed, "the application %s: the Go package %s, on this machine", name, d.rel(main))
		all = append(all, readSource("localhost", main))
	}
	if len(all) > 1 {
		d.note(ToDo, "remove from 'apps' what is no part of the application; each one that stays must read NATS_URL")
	}
	return all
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
