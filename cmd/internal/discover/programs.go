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

	"github.com/unibus/unibus/sut/base/spelling"
)

// This file lets 'chaos init' find the user's application in the source tree when no Compose service is a client, as
// when Compose starts only NATS and a database. Go programs are added to the experiment that it is writing (the
// Draft); for other languages the report asks the user for a command.

const goClient = "github.com/nats-io/nats.go"

var (
	notInName = regexp.MustCompile(`[^a-z0-9]+`)
	// importsClient matches the import of a NATS client in languages other than Go.
	importsClient = regexp.MustCompile(`(?m)^\s*(import|from|use|using) (nats|async_nats|io\.nats|NATS)\b|` +
		`(from |require[ (])["'](nats["'/]|@nats-io/)`)
)

// codeRoot returns the directory to search for client code. It is the project's directory, unless that lies
// below the experiment's directory and has no client code, as is typical of deploy/.
func (p *project) codeRoot() string {
	experimentDir := p.codeIndex.root
	if isBelow(experimentDir, p.WorkingDir) && !p.codeIndex.scan(p.WorkingDir).importsNATS {
		return experimentDir
	}
	return p.WorkingDir
}

// addPrograms adds each Go program that uses NATS to the experiment's 'apps'. It returns, for each, how a test could
// send work to it.
func (d *Draft) addPrograms(p *project) (targets []workTarget) {
	plain := func(name string) string {
		return strings.Trim(notInName.ReplaceAllString(strings.ToLower(name), "-"), "-")
	}
	for i, main := range goClients(p.codeRoot()) {
		name := plain(filepath.Base(main))
		// Fall back to a numbered name if the directory's name is taken by another program or by a Compose service.
		if name == "" || slices.ContainsFunc(d.application.Apps, func(a app) bool { return a.Name == name }) ||
			slices.ContainsFunc(p.otherServices, func(s service) bool { return plain(s.name) == name }) {
			name = fmt.Sprint("app", i+1)
		}
		d.note(Guessed, "the application %s: the Go package %s, to be run on this machine", name, d.rel(main))
		restart := d.inheritPolicy(name, p.programPolicies(main))
		d.application.Apps = append(d.application.Apps, app{Name: name, Go: d.rel(main), Restart: restart})
		targets = append(targets, scanWorkTarget("localhost", main))
	}
	if len(targets) > 1 {
		d.note(ToDo, "remove from 'apps' any program that is not part of your application")
	}
	return targets
}

// noteUnknownApplication reports where the application might be when none was identified: in source files of
// other languages, in built services, or in inactive profiles.
func (d *Draft) noteUnknownApplication(p *project) {
	var files []string
	for file := range sourceFiles(p.codeRoot()) {
		if p.codeIndex.scan(file).importsNATS && filepath.Ext(file) != ".go" {
			files = append(files, d.rel(file))
		}
	}
	if len(files) > 0 {
		d.note(ToDo, "name the command that starts your application (%s) in 'app: {run: COMMAND}', and add "+
			"'%s' if it needs the project's other services or ports", listNames(files), d.composeLine(p))
	}
	var built []string
	for _, s := range p.otherServices { // the services other than nats-server
		if s.spec.Build != nil && s.likelihood == noEvidence {
			built = append(built, s.name)
		}
	}
	if len(built) > 0 {
		d.note(NotFound, "any use of NATS in %s; to start these services anyway, add '%s'",
			listNames(built), d.composeLine(p))
	}
	inactive := slices.DeleteFunc(p.DisabledServiceNames(), func(name string) bool {
		s := service{container: container{image: p.DisabledServices[name].Image}}
		return s.isServer() || s.isTool() || s.isDatabase()
	})
	if len(inactive) > 0 {
		d.note(ToDo, "if your application is among the inactive services (%s), add 'compose' with its profile in "+
			"'compose.profiles'", listNames(inactive))
	}
}

// composeLine returns a one-line 'compose' key that the user can paste to start the project.
func (d *Draft) composeLine(p *project) string {
	keys := d.projectKeys(p)
	// The short form, which is only a file name, is enough for a single server with a standard image and ports.
	fitsShortForm := len(p.servers) == 1 && serverImage.MatchString(p.servers[0].spec.Image) &&
		keys.NATS[0] == p.servers[0].name
	// Leave out the servers outside the tested cluster, and their clients, unless another service needs them.
	for _, s := range p.omittable() {
		if s.isUntested() {
			keys.Without = append(keys.Without, s.name)
		}
	}
	fitsShortForm = fitsShortForm && !slices.ContainsFunc(p.otherServices, service.isUntested)
	if fitsShortForm && len(keys.Files) == 1 && len(keys.Profiles) == 0 {
		return encodeKey("compose", keys.Files[0])
	}
	return encode(struct {
		Compose *composeKeys `yaml:"compose,flow"`
	}{keys})
}

// goClients returns the directories of the main packages that import nats.go, directly or through other
// packages below root.
func goClients(root string) (mains []string) {
	importers := map[string][]string{} // importing directories, keyed by import path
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
			if path.Dir(imported) == goClient { // such as nats.go/jetstream
				imported = goClient
			}
			importers[imported] = append(importers[imported], filepath.Dir(file))
		}
	}
	// Walk the import graph backwards from nats.go.
	clients := map[string]bool{}
	for queue := importers[goClient]; len(queue) > 0; queue = queue[1:] {
		if !clients[queue[0]] {
			clients[queue[0]] = true
			queue = append(queue, importers[importPath(queue[0])]...)
		}
	}
	return slices.DeleteFunc(slices.Compact(mains), func(dir string) bool { return !clients[dir] })
}

// importPath returns the import path of the package in dir, based on the nearest go.mod.
func importPath(dir string) string {
	if text, err := spelling.ReadFile(filepath.Join(dir, "go.mod"), maxFileBytes); err == nil {
		return modfile.ModulePath(text)
	}
	if filepath.Dir(dir) == dir {
		return ""
	}
	return path.Join(importPath(filepath.Dir(dir)), filepath.Base(dir))
}
