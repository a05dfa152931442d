package discover

import (
	"fmt"
	"go/parser"
	"go/token"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"golang.org/x/mod/modfile"

	"github.com/unibus/unibus/sut/spelling"
)

// This file finds the programs beside a project whose services have no application.

const goClient = "github.com/nats-io/nats.go"

var (
	notInName = regexp.MustCompile(`[^a-z0-9]+`)
	// importsClient matches source code in other languages.
	importsClient = regexp.MustCompile(`(?m)^\s*(import|from|use|using) (nats|async_nats|io\.nats|NATS)\b|` +
		`(from |require[ (])["'](nats["'/]|@nats-io/)`)
)

// codeRoot is the folder of the project. If that has no code, as deploy/ has none, it is that of the experiment.
func (p *project) codeRoot() string {
	if isBelow(p.code.root, p.WorkingDir) && !p.code.at(p.WorkingDir).hasClient {
		return p.code.root
	}
	return p.WorkingDir
}

// addPrograms takes those in Go.
func (d *Draft) addPrograms(p *project) (all []source) {
	plain := func(name string) string {
		return strings.Trim(notInName.ReplaceAllString(strings.ToLower(name), "-"), "-")
	}
	for i, main := range goClients(p.codeRoot()) {
		name := plain(filepath.Base(main))
		if name == "" || slices.ContainsFunc(d.application.Apps, func(a app) bool { return a.Name == name }) ||
			slices.ContainsFunc(p.others, func(s service) bool { return plain(s.name) == name }) {
			name = fmt.Sprint("app", i+1)
		}
		d.note(Guessed, "the application %s: the Go package %s, on this machine", name, d.rel(main))
		restart := d.inherit(name, p.programPolicies(main))
		d.application.Apps = append(d.application.Apps, app{Name: name, Go: d.rel(main), Restart: restart})
		all = append(all, readSource("localhost", main))
	}
	if len(all) > 1 {
		d.note(ToDo, "remove from 'apps' what is no part of the application")
	}
	return all
}

// noteClients names the others. Only the user knows their command lines.
func (d *Draft) noteClients(p *project) {
	var files []string
	for file := range sourceFiles(p.codeRoot()) {
		if p.code.at(file).hasClient && filepath.Ext(file) != ".go" {
			files = append(files, d.rel(file))
		}
	}
	if len(files) > 0 {
		d.note(ToDo, "name the command that starts your application (%s) in 'app: {run: COMMAND}', and add "+
			"'%s' for its database and ports", some(files), d.composeLine(p))
	}
	var built []string
	for _, s := range p.others {
		if s.spec.Build != nil && s.role == noSign {
			built = append(built, s.name)
		}
	}
	if len(built) > 0 {
		d.note(NotFound, "a sign of NATS in %s; to start them all the same, add '%s'", some(built), d.composeLine(p))
	}
	inactive := slices.DeleteFunc(p.DisabledServiceNames(), func(name string) bool {
		s := service{container: container{image: p.DisabledServices[name].Image}}
		return s.isServer() || s.isTool() || s.isDatabase()
	})
	if len(inactive) > 0 {
		d.note(ToDo, "if your application is among the inactive services (%s), add 'compose' with its profile in "+
			"'compose.profiles'", some(inactive))
	}
}

// composeLine is the key that the user can add to start the project.
func (d *Draft) composeLine(p *project) string {
	keys := d.projectKeys(p)
	usual := len(p.servers) == 1 && serverImage.MatchString(p.servers[0].spec.Image) && keys.NATS[0] == p.servers[0].name
	for _, s := range p.spare() {
		if s.isApart() {
			keys.Without = append(keys.Without, s.name)
		}
	}
	usual = usual && !slices.ContainsFunc(p.others, service.isApart)
	if usual && len(keys.Files) == 1 && len(keys.Profiles) == 0 {
		return section("compose", keys.Files[0])
	}
	return encode(struct {
		Compose *composeKeys `yaml:"compose,flow"`
	}{keys})
}

// goClients lists the folders of main packages that import nats.go, also through other packages below root.
func goClients(root string) (mains []string) {
	importers := map[string][]string{} // folders, by import path
	for file, text := range sourceFiles(root) {
		parsed, err := parser.ParseFile(token.NewFileSet(), file, text, parser.ImportsOnly)
		if filepath.Ext(file) != ".go" || err != nil {
			continue
		}
		if parsed.Name.Name == "main" {
			mains = append(mains, filepath.Dir(file))
		}
		for _, spec := range parsed.Imports {
			imported := strings.Trim(spec.Path.Value, `"`)
			if path.Dir(imported) == goClient {
				imported = goClient
			}
			importers[imported] = append(importers[imported], filepath.Dir(file))
		}
	}
	clients := map[string]bool{}
	for queue := importers[goClient]; len(queue) > 0; queue = queue[1:] {
		if !clients[queue[0]] {
			clients[queue[0]] = true
			queue = append(queue, importers[importPath(queue[0])]...)
		}
	}
	return slices.DeleteFunc(slices.Compact(mains), func(dir string) bool { return !clients[dir] })
}

func importPath(dir string) string {
	if text, err := spelling.ReadFile(filepath.Join(dir, "go.mod"), maxFileBytes); err == nil {
		return modfile.ModulePath(text)
	}
	if filepath.Dir(dir) == dir {
		return ""
	}
	return path.Join(importPath(filepath.Dir(dir)), filepath.Base(dir))
}
